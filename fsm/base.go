package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// A log that is compacted by key has its cleaned part in a base: an internal log that Log.Base names.
// Log.First is then the end of that part, so the collector treats the original entries as trimmed.
// Forks share a base, and it is deleted with its last reference.

// BasePrefix begins the names of bases.
const BasePrefix = InternalPrefix + "base/"

// BaseName returns the name of a base of a log. n distinguishes the log's bases.
func BaseName(of fragment.LogID, n uint64) string { return basesOf(of) + strconv.FormatUint(n, 10) }

func basesOf(id fragment.LogID) string { return fmt.Sprintf("%s%d/", BasePrefix, id) }

// IsBase reports whether a name is that of a base.
func IsBase(name string) bool { return strings.HasPrefix(name, BasePrefix) }

// Start returns the first LSN that can be read.
func (l *Log) Start() fragment.LSN {
	if l.Base != nil {
		return l.Base.Start
	}
	return l.First
}

// BaseUsers yields the logs whose base has that id, the oldest first.
func (s *State) BaseUsers(id fragment.LogID) iter.Seq[*Log] { return s.users(BasePrefix, id) }

// BaseUser returns the first of BaseUsers; nil if there is none.
func (s *State) BaseUser(id fragment.LogID) *Log { return firstLog(s.BaseUsers(id)) }

// NewSetBase replaces the entries [b.From, b.To) of a log by a base, and deletes the log's other bases
// that no fork uses, and its snapshots from before a tombstone that the base lacks.
// l is the log as the cleaner saw it. The proposer vouches that the entries and the
// base are in the bucket. Result.Log is the log. Repeating it is no change. Refused with *StaleError if the log
// was configured, cleaned, or trimmed to b.To since, *api.HeldError, *NotFoundError, *RangeError, *InvalidError.
func NewSetBase(l *Log, b fragment.Base) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetBase{SetBase: &fsmpb.SetBase{
		Log: uint64(l.ID), Version: l.ConfigVersion, Previous: uint64(l.Base.ID()), Base: baseProto(&b),
	}}}
}

func (s *State) setBase(c *fsmpb.SetBase) (Result, error) {
	old, err := s.log(fragment.LogID(c.GetLog()))
	if err != nil {
		return Result{}, err
	}
	b := baseOf(c.GetBase())
	stored, err := s.log(b.ID())
	if err != nil {
		return Result{}, err
	}
	switch h, held := old.TrimLimit(); {
	case old.Base.ID() == b.Log:
		return Result{Log: old}, nil
	case old.ConfigVersion != c.GetVersion():
		return Result{}, &StaleError{What: "config version", Of: old.of(), Have: old.ConfigVersion, Want: c.GetVersion()}
	case old.Base != nil && uint64(old.Base.Log) != c.GetPrevious():
		return Result{}, &StaleError{What: "base", Of: old.of(), Have: uint64(old.Base.ID()), Want: c.GetPrevious()}
	case old.Start() < b.Start || old.Start() >= b.To:
		return Result{}, &StaleError{What: "trim point", Of: old.of(), Have: uint64(old.Start()), Want: uint64(b.Start)}
	case held && h.From < b.To:
		return Result{}, &api.HeldError{Log: old.Name, Hold: h}
	case b.To < old.First || b.To > old.endMax():
		return Result{}, &RangeError{What: "end of the base", Of: old.of(), Value: uint64(b.To), From: uint64(old.First), To: uint64(old.endMax()) + 1}
	case !old.Config.Compaction.Enabled:
		return Result{}, &InvalidError{Field: "base", Reason: fmt.Sprintf("log %q is not compacted by key", old.Name)}
	case !b.Valid() || !strings.HasPrefix(stored.Name, basesOf(old.ID)) || b.Key != old.Config.Key || b.Key != stored.Config.Key:
		return Result{}, &InvalidError{Field: "base", Reason: fmt.Sprintf("the name, key or ranges of %q do not fit log %q", stored.Name, old.Name)}
	}
	next := old.trimmed(b.To)
	next.Base = b.Trimmed(old.Start())
	s.putTrimmed(old, next)
	s.dropBases(old)
	return Result{Log: next}, nil
}

// dropBases deletes the unused bases of a log that was cleaned or deleted; old is what it was.
// That includes those still being written, which could no longer be set.
func (s *State) dropBases(old *Log) {
	s.dropUnusedBase(old.Base.ID()) // a fork's may have its source's name
	for _, l := range slices.Collect(s.Logs(basesOf(old.ID))) {
		s.dropUnusedBase(l.ID)
	}
}

func (s *State) dropUnusedBase(id fragment.LogID) {
	if l, ok := s.Log(id); ok && IsBase(l.Name) && !s.InUse(id) {
		s.dropLog(l)
	}
}

// checkNewBase refuses a base for a deleted log. It would need a key that is being erased.
func (s *State) checkNewBase(name string) error {
	rest, ok := strings.CutPrefix(name, BasePrefix)
	if !ok {
		return nil
	}
	of, _, _ := strings.Cut(rest, "/")
	id, err := strconv.ParseUint(of, 10, 64)
	if err != nil {
		return &NameError{Name: name, Reason: "does not have the id of a log"}
	}
	_, err = s.log(fragment.LogID(id))
	return err
}

// refuseUsedBase keeps a cleaner from deleting a base that it has set without learning so.
func (s *State) refuseUsedBase(l *Log) error {
	if user := s.BaseUser(l.ID); user != nil {
		return &InvalidError{Field: "log", Reason: fmt.Sprintf("%q holds the cleaned entries of log %d", l.Name, user.ID)}
	}
	if IsBase(l.Name) && s.InUse(l.ID) {
		return &InvalidError{Field: "log", Reason: fmt.Sprintf("%q holds the cleaned entries of a log in the trash", l.Name)}
	}
	return nil
}

// checkBase does not demand that the base exists. A recovery may not find it, and readers then report the loss.
func (l *Log) checkBase() error {
	if b := l.Base; b != nil && (!b.Valid() || b.To != l.First) {
		return fmt.Errorf("its base %+v is out of range, or does not end at its trim point %d", *b, l.First)
	}
	return nil
}

func sameBase(a, b *fragment.Base) bool {
	return *cmp.Or(a, &fragment.Base{}) == *cmp.Or(b, &fragment.Base{})
}

func baseProto(b *fragment.Base) *fsmpb.Base {
	if b == nil {
		return nil
	}
	return &fsmpb.Base{
		Log: uint64(b.Log), KeyId: keyProto(b.Key), Directory: uint64(b.Directory), Tail: uint64(b.Tail),
		From: uint64(b.From), Start: uint64(b.Start), To: uint64(b.To), Dropped: uint64(b.Dropped),
		Entries: b.Entries, Bytes: b.Bytes, TimeMicros: int64(b.Time), TombstonesMicros: int64(b.Tombstones), AppendedMicros: int64(b.Appended),
	}
}

func baseOf(p *fsmpb.Base) *fragment.Base {
	if p == nil {
		return nil
	}
	return &fragment.Base{
		Log: fragment.LogID(p.GetLog()), Key: keyOf(p.GetKeyId()), Directory: fragment.LSN(p.GetDirectory()), Tail: fragment.LSN(p.GetTail()),
		From: fragment.LSN(p.GetFrom()), Start: fragment.LSN(p.GetStart()), To: fragment.LSN(p.GetTo()), Dropped: fragment.LSN(p.GetDropped()),
		Entries: p.GetEntries(), Bytes: p.GetBytes(), Time: fragment.Micros(p.GetTimeMicros()), Tombstones: fragment.Micros(p.GetTombstonesMicros()),
		Appended: fragment.Micros(p.GetAppendedMicros()),
	}
}

func compactionProto(c fragment.Compaction) *fsmpb.KeyCompaction {
	if c == (fragment.Compaction{}) {
		return nil
	}
	return &fsmpb.KeyCompaction{
		Enabled: c.Enabled, TombstoneAgeMicros: int64(c.TombstoneAge), MinLagMicros: int64(c.MinLag), MaxLagMicros: int64(c.MaxLag), DirtyRatio: c.DirtyRatio,
	}
}

func compactionOf(p *fsmpb.KeyCompaction) fragment.Compaction {
	return fragment.Compaction{
		Enabled: p.GetEnabled(), TombstoneAge: fragment.Micros(p.GetTombstoneAgeMicros()),
		MinLag: fragment.Micros(p.GetMinLagMicros()), MaxLag: fragment.Micros(p.GetMaxLagMicros()), DirtyRatio: p.GetDirtyRatio(),
	}
}
