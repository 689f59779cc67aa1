package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// These keep a MirrorState within one record of a snapshot; see limits.go for what it takes to change them.
const (
	mirrorOverridesMax      = 64
	mirrorOverridesBytesMax = 2 << 10
	mirrorCauseBytesMax     = 32
	mirrorWarningsMax       = 8
	mirrorWarningsBytesMax  = 256
	// MirrorReasonBytesMax bounds MirrorState.StopReason.
	MirrorReasonBytesMax = 512
)

// MirrorState is what must outlast a run of a mirror. All of it is printable ASCII. It is not changed once it is shared.
type MirrorState struct {
	Overrides []string // the settings that do not follow the source, each as NAME=VALUE
	// Both are empty unless the copy has stopped. The cause is a word for programs, and the reason a sentence for people.
	StopCause, StopReason string
	Warnings              []string // words for the risks that a run has gone on from
}

// NewSetMirrorState replaces the Mirror of an importing topic's partition 0, and raises that log's ConfigVersion from
// version. Result.Log is the log. Refused with *NotFoundError, *StaleError, *InvalidError.
func NewSetMirrorState(first fragment.LogID, version uint64, m MirrorState) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetMirrorState{SetMirrorState: &fsmpb.SetMirrorState{
		Log: uint64(first), Version: version, State: m.proto(),
	}}}
}

func (s *State) setMirrorState(c *fsmpb.SetMirrorState) (Result, error) {
	old, topic, err := s.firstPartition(c.GetLog())
	switch {
	case err != nil:
		return Result{}, err
	case c.GetVersion() != old.ConfigVersion:
		return Result{}, &StaleError{What: "config version", Of: old.of(), Have: old.ConfigVersion, Want: c.GetVersion()}
	case !old.Import.Active():
		return Result{}, &InvalidError{Field: "topic", Reason: fmt.Sprintf("%q is not importing", topic)}
	}
	next := *old
	next.Mirror = mirrorStateOf(c.GetState())
	next.ConfigVersion++
	if err := next.Mirror.check(); err != nil {
		return Result{}, err
	}
	s.putLog(&next)
	return Result{Log: &next}, nil
}

func (m *MirrorState) check() error {
	if len(m.Overrides) > mirrorOverridesMax {
		return &InvalidError{Field: "overrides", Reason: fmt.Sprintf("there are %d, the limit is %d", len(m.Overrides), mirrorOverridesMax)}
	}
	if len(m.Warnings) > mirrorWarningsMax {
		return &InvalidError{Field: "warnings", Reason: fmt.Sprintf("there are %d, the limit is %d", len(m.Warnings), mirrorWarningsMax)}
	}
	if (m.StopCause == "") != (m.StopReason == "") {
		return &InvalidError{Field: "stop", Reason: "it needs both a cause and a reason"}
	}
	return cmp.Or(
		checkText("overrides", strings.Join(m.Overrides, ""), mirrorOverridesBytesMax, ' '),
		checkText("warnings", strings.Join(m.Warnings, ""), mirrorWarningsBytesMax, ' '),
		checkText("cause of the stop", m.StopCause, mirrorCauseBytesMax, ' '),
		checkText("reason of the stop", m.StopReason, MirrorReasonBytesMax, ' '))
}

func (l *Log) checkMirror() error {
	switch {
	case l.Mirror == nil:
		return nil
	case l.Import == nil:
		return errors.New("it has a mirror's state, and no import has created it")
	}
	return l.Mirror.check()
}

func (m *MirrorState) proto() *fsmpb.MirrorState {
	return &fsmpb.MirrorState{Overrides: m.Overrides, StopCause: m.StopCause, StopReason: m.StopReason, Warnings: m.Warnings}
}

func mirrorStateOf(p *fsmpb.MirrorState) *MirrorState {
	return &MirrorState{Overrides: p.GetOverrides(), StopCause: p.GetStopCause(), StopReason: p.GetStopReason(), Warnings: p.GetWarnings()}
}

func (l *loader) mirrorState(p *fsmpb.MirrorState) error {
	if l.log == nil || l.log.Mirror != nil {
		return errOrder
	}
	l.log.Mirror = mirrorStateOf(p)
	return nil
}
