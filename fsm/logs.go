package fsm

import (
	"cmp"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

func (s *State) createLog(c *fsmpb.CreateLog) (Result, error) {
	config, err := s.checkNewLog(c)
	if err != nil {
		return Result{}, err
	}
	s.highestLog++
	l := &Log{
		ID:            s.highestLog,
		Name:          c.GetName(),
		Config:        config,
		ConfigVersion: 1,
		First:         1,
		Created:       fragment.Micros(c.GetCreatedMicros()),
		Creator:       intern(c.GetCreator()),
	}
	s.putLog(l)
	if c.GetAttachTo() == 0 {
		return Result{Log: l}, nil
	}
	attached, err := s.attach(&fsmpb.Attach{Log: uint64(l.ID), Epoch: c.GetAttachTo(), First: 1})
	if err != nil { // for example, the chain has ended meanwhile; the first append attaches the log to another
		return Result{Log: l}, nil
	}
	return attached, nil
}

// checkNewLog returns the configuration of a log that may be created.
func (s *State) checkNewLog(c *fsmpb.CreateLog) (LogConfig, error) {
	if err := checkNameOf(s, c); err != nil {
		return LogConfig{}, err
	}
	config := configOf(c.GetConfig())
	config.Topic = fragment.Topic{} // a fork of a partition is a plain log
	if err := checkConfig(config); err != nil {
		return LogConfig{}, err
	}
	if l, ok := s.LogByName(c.GetName()); ok {
		return LogConfig{}, &ExistsError{Name: l.Name, ID: l.ID, Created: l.Created}
	}
	if err := cmp.Or(s.refuseTopicName(c.GetName()), s.checkNewBase(c.GetName()), s.checkLogQuota(c.GetCreator(), 1)); err != nil {
		return LogConfig{}, err
	}
	if s.highestLog >= highestMax {
		return LogConfig{}, &InvalidError{Field: "log id", Reason: "all are given out"}
	}
	return config, nil
}

func (s *State) deleteLog(c *fsmpb.DeleteLog) (Result, error) {
	l, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	if err := cmp.Or(refusePartition(l, "delete"), s.refuseUsedBase(l)); err != nil && !c.GetPartition() {
		return Result{}, err
	}
	if err := l.checkNoHold(); err != nil {
		return Result{}, err
	}
	kept := s.keepInTrash(c.GetKeep(), TrashDeleted, l)
	s.dropLog(l)
	if !c.GetPartition() { // a recovery may put the log back
		s.dropBases(l)
		s.dropSnapshots(l)
		recordDeletion(s, l, c)
	}
	return Result{Log: l, Trash: kept}, nil
}

func (s *State) configureLog(c *fsmpb.ConfigureLog) (Result, error) {
	old, config, err := s.planConfigureLog(c)
	if err != nil {
		return Result{}, err
	}
	if c.GetVersion() != old.ConfigVersion { // a repeat
		return Result{Log: old}, nil
	}
	next := *old
	next.Config = config
	next.ConfigVersion++
	s.putLog(&next)
	return Result{Log: &next, Trash: s.keepInTrash(c.GetKeep(), releaseReason(config, old), old)}, nil
}

// planConfigureLog returns a log and its next configuration. It accepts the repeat of the log's last change.
func (s *State) planConfigureLog(c *fsmpb.ConfigureLog) (*Log, LogConfig, error) {
	config := configOf(c.GetConfig())
	if err := checkConfig(config); err != nil {
		return nil, config, err
	}
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return nil, config, err
	}
	if !c.GetReplaceAttributes() {
		config.Attributes = old.Config.Attributes
	}
	if err := refusePartition(old, "set"); err != nil {
		return nil, config, err
	}
	config.Topic, config.Key = old.Config.Topic, old.Config.Key
	repeated := c.GetVersion() == old.ConfigVersion-1 && config == old.Config
	if c.GetVersion() != old.ConfigVersion && !repeated {
		return nil, config, &StaleError{What: "config version", Of: old.of(), Have: old.ConfigVersion, Want: c.GetVersion()}
	}
	return old, config, nil
}

func (s *State) openExclusive(c *fsmpb.OpenExclusive, released bool) (Result, error) {
	old, _, err := s.owned(c.GetLog(), c.GetAttachment())
	if err != nil {
		return Result{}, err
	}
	next := *old
	next.Generation = NextGeneration(old.Generation, c.GetTerm())
	if g := fragment.Generation(c.GetGeneration()); s.SkipsGenerations() && g.Term() == next.Generation.Term() {
		next.Generation = max(next.Generation, g)
	}
	next.Term64 = max(old.Term64, c.GetTerm64())
	term := max(uint64(c.GetTerm()), c.GetTerm64())
	switch g := c.GetGeneration(); {
	case g == 0:
		return Result{}, &InvalidError{Field: "generation", Reason: "is zero"}
	case !released && term < old.Term():
		return Result{}, &StaleError{What: "term", Of: old.of(), Have: old.Term(), Want: term}
	case g != uint64(next.Generation):
		return Result{}, &StaleError{What: "generation", Of: old.of(), Have: uint64(old.Generation), Want: g - 1}
	}
	if err := next.checkTerm(); err != nil {
		return Result{}, &InvalidError{Field: old.of(), Reason: err.Error()}
	}
	next.Released = released
	s.putLog(&next)
	s.dropFencedSnapshots(old)
	return Result{Log: &next, Generation: next.Generation}, nil
}

// trim takes the proposer's word for the durable tail, but never goes beyond
// an end that the metadata knows.
func (s *State) trim(c *fsmpb.Trim) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	if err := old.checkGeneration(c.GetGeneration()); err != nil {
		return Result{}, err
	}
	before := fragment.LSN(c.GetBefore())
	if before <= old.Start() {
		return Result{Log: old}, nil
	}
	if tail := min(fragment.LSN(c.GetTail()), old.endMax()); before > tail {
		return Result{}, &RangeError{What: "trim point", Of: old.of(), Value: uint64(before), From: 0, To: uint64(tail) + 1}
	}
	if h, held := old.TrimLimit(); held && before > h.From {
		return Result{}, &api.HeldError{Log: old.Name, Hold: h}
	}
	before = old.allowedTrimPoint(before)
	if before == old.Start() {
		return Result{Log: old}, nil
	}
	kept := s.keepInTrash(c.GetKeep(), TrashTrimmed, old)
	return Result{Log: s.putTrimmed(old, old.trimmed(before)), Trash: kept}, nil
}

// endMax returns the highest tail that the log can have by the metadata.
func (l *Log) endMax() fragment.LSN {
	switch x, ok := l.Last(); {
	case !ok:
		return l.OwnFirst()
	case x.End != 0:
		return x.End
	}
	return lsnMax
}

// trimmed returns a copy of the log that begins at first.
func (l *Log) trimmed(first fragment.LSN) *Log {
	next := *l
	next.Base = l.Base.Trimmed(first)
	first = max(first, l.First)
	next.First = first
	next.dropTrimmed()
	next.Fork = l.Fork.Trimmed(first)
	return &next
}

// of names the log in an error.
func (l *Log) of() string { return fmt.Sprintf("log %d", l.ID) }
