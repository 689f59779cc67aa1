package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/importing"
)

// A copy stores the stops that come from its records, because the source can grow, and be cleaned or trimmed, until
// nothing shows the cause any more. Every run finds the other stops again in the metadata of the two sides.

// The causes of a stored stop; docs/internals/format.md specifies them.
const (
	causeDiverged  = "diverged"
	causeTrimmed   = "trimmed"
	causeDeletions = "deletions"
)

// storeTimeout bounds the storing of a stop, which goes on if the attempt ends for another reason.
const storeTimeout = 30 * time.Second

// errMissedDeletions is the ErrMissed that Config.AcceptMissedDeletions lifts.
var errMissedDeletions = fmt.Errorf("%w", ErrMissed)

// causeOf returns "" for an error that is not stored.
func causeOf(err error) string {
	switch {
	case errors.Is(err, errMissedDeletions):
		return causeDeletions
	case errors.Is(err, ErrMissed):
		return causeTrimmed
	case errors.Is(err, ErrDiverged):
		return causeDiverged
	}
	return ""
}

// storedStop is the error of a run that finds a stopped copy.
type storedStop struct{ state *logv1.MirrorState }

func (s storedStop) Error() string { return "the copy stays stopped: " + s.state.GetStopReason() }

func (s storedStop) Unwrap() error {
	switch s.state.GetStopCause() {
	case causeDeletions:
		return errMissedDeletions
	case causeTrimmed:
		return ErrMissed
	}
	return ErrDiverged
}

// checkStop returns the stored stop of a copy, which may be nil, unless the run accepts its cause.
func (c Config) checkStop(copied *logv1.Topic) error {
	cause := copied.GetMirror().GetStopCause()
	accepted := cause == causeDeletions && c.AcceptMissedDeletions
	if cause == "" || accepted || !copied.GetImporting() {
		return nil
	}
	return storedStop{copied.GetMirror()}
}

// check is sides.check and checkStop.
func (c Config) check(s sides) error {
	if err := s.check(); err != nil {
		return err
	}
	return c.checkStop(s.copy)
}

// storeStop keeps later runs from going on after an error, if it is such a stop.
func (p *partition) storeStop(ctx context.Context, stop error) {
	cause := causeOf(stop)
	fromElsewhere := ctx.Err() != nil && errors.Is(stop, context.Cause(ctx))
	if cause == "" || fromElsewhere || p.t.m.cfg.DryRun {
		return
	}
	p.a.stopping.Lock()
	defer p.a.stopping.Unlock()
	if !outranks(cause, p.a.stopCause) {
		return
	}
	ctx, cancel := retry.Detach(ctx, storeTimeout)
	defer cancel()
	tail, err := p.tail(ctx)
	if err == nil && tail > p.position() {
		return // another mirror has gone on, so the finding is about an outdated position
	}
	p.a.stopCause = cause
	if err == nil {
		reason := printable(fmt.Sprintf("partition %d: %v", p.id.Number, stop))
		err = p.storeFinding(ctx, func(s *importing.MirrorState) {
			if outranks(cause, s.StopCause) {
				s.StopCause, s.StopReason = cause, reason
			}
		})
	}
	if err != nil {
		p.t.warnOnce("wpd has not stored that the copy has stopped, so a later run may not find the cause again: %v", err)
	}
}

// storeFinding changes the copy's state. A copy without one also gets its overrides, which no later run would guess.
func (p *partition) storeFinding(ctx context.Context, change func(*importing.MirrorState)) error {
	_, err := p.t.changeState(ctx, p.a, nil, func(copied *logv1.Topic, s *importing.MirrorState) error {
		if copied.GetMirror() == nil {
			s.Overrides = importing.FormatOverrides(withoutChange(p.t.overrides(), copied))
		}
		change(s)
		return nil
	})
	return err
}

// outranks reports whether a stop replaces a stored one, which may be "". The first counts, unless a flag can lift it.
func outranks(cause, stored string) bool {
	return stored == "" || stored == causeDeletions && cause != causeDeletions
}

func printable(reason string) string {
	reason = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, reason)
	return reason[:min(len(reason), fsm.MirrorReasonBytesMax)]
}

// changeState stores what change makes of a copy's state, and returns the copy as it is then. known may be nil, outdated
// or another topic. change is called again if another call has changed the copy in between.
func (t *topic) changeState(ctx context.Context, a *attachment, known *logv1.Topic, change func(*logv1.Topic, *importing.MirrorState) error) (_ *logv1.Topic, err error) {
	for copied := known; ; copied = nil {
		if copied, err = t.describeCopy(ctx, a, copied); err != nil {
			return nil, err
		}
		old := copied.GetMirror()
		state := importing.MirrorState{
			Overrides: slices.Clone(old.GetOverrides()), StopCause: old.GetStopCause(), StopReason: old.GetStopReason(), Warnings: slices.Clone(old.GetWarnings()),
		}
		if err := change(copied, &state); err != nil {
			return copied, err
		}
		next := &logv1.MirrorState{Overrides: state.Overrides, StopCause: state.StopCause, StopReason: state.StopReason, Warnings: state.Warnings}
		if old != nil && proto.Equal(old, next) {
			return copied, nil
		}
		err = call(ctx, t.m.calls, func() error {
			return t.m.imports.SetMirrorState(ctx, fragment.LogID(a.id()), copied.GetConfigVersion(), state)
		})
		if errs.Has[*wpd.StaleError](err) {
			continue
		}
		if err != nil {
			return copied, err
		}
		copied = proto.CloneOf(copied)
		copied.Mirror = next
		copied.ConfigVersion++
		return copied, nil
	}
}

// describeCopy returns known if that is the attachment's copy, and otherwise asks wpd.
func (t *topic) describeCopy(ctx context.Context, a *attachment, known *logv1.Topic) (copied *logv1.Topic, err error) {
	if known.GetId() == a.id() {
		return known, nil
	}
	err = call(ctx, t.m.calls, func() (err error) {
		copied, _, err = t.m.cfg.Admin.Topic(ctx, a.name)
		return err
	})
	if errors.Is(err, wpd.ErrNotFound) || err == nil && copied.GetId() != a.id() {
		return nil, errChanged
	}
	return copied, err
}

// refusesState reports whether wpd would refuse a state again.
func refusesState(err error) bool {
	return errors.Is(err, wpd.ErrInvalid) || errors.Is(err, wpd.ErrNotAllowed)
}
