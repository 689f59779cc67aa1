package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A fork has its own list of the extents that it shares, so it does not depend on its source's
// record. It takes only what its source still needs. So what is needed of an attachment never
// grows, and a compaction that began before the fork keeps enough.

// Limits of a fork; see limits.go for what it takes to change them.
const (
	SharedExtentsMax = 4096 // that an attach record lists, and that a fork has below LevelLongForks
	AncestorsMax     = 32   // older ones are forgotten, which changes no entry
)

// LevelLongForks is the feature level from which the fork of a log, and a restore from the trash, share any number of extents.
const LevelLongForks uint64 = 7

// NewForkLog creates a log that shares the source's entries before at. The proposer vouches
// that these are in the bucket, and that none of them is later than last. Result.Log is the
// fork. Refused with *RangeError, *NotFoundError, *InvalidError, and as NewCreateLog is.
func NewForkLog(create *fsmpb.CreateLog, source fragment.LogID, at fragment.LSN, last fragment.Micros) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ForkLog{ForkLog: &fsmpb.ForkLog{
		Create: create, Source: uint64(source), At: uint64(at), TimeMicros: int64(last),
	}}}
}

func (s *State) forkLog(c *fsmpb.ForkLog) (Result, error) {
	source, err := s.log(fragment.LogID(c.GetSource()))
	if err != nil {
		return Result{}, err
	}
	f, err := source.planFork(c, keyOf(c.GetCreate().GetConfig().GetKeyId()), s.cluster.Feature)
	if err != nil {
		return Result{}, err
	}
	r, err := s.createLog(c.GetCreate())
	if err != nil {
		return Result{}, err
	}
	l := *r.Log
	l.First = source.First
	l.Fork = f
	l.Import = source.forkedImport(f.At)
	l.Base = source.Base
	l.Snapshots = source.snapshotsBetween(0, f.At)
	l.ValueSpans = source.SpansBefore(f.At)
	l.recoveredEnds = source.recoveredEndsUpTo(f.At)
	s.putLog(&l)
	return Result{Log: &l}, nil
}

// planFork returns what a fork of l shares. key is that of the fork.
func (l *Log) planFork(c *fsmpb.ForkLog, key fragment.KeyID, level uint64) (*fragment.Fork, error) {
	f, err := l.share(c)
	if err != nil {
		return nil, err
	}
	if level < LevelLongForks {
		if err := l.checkSharedExtents(f); err != nil {
			return nil, err
		}
	}
	if !l.Config.Key.IsZero() && (key.IsZero() || key == l.Config.Key) {
		return nil, &InvalidError{Field: "fork", Reason: fmt.Sprintf("log %q is encrypted, so its fork needs a key of its own", l.Name)}
	}
	return f, nil
}

// share is planFork without the checks of the key and of the number of extents.
func (l *Log) share(c *fsmpb.ForkLog) (*fragment.Fork, error) {
	at := fragment.LSN(c.GetAt())
	if end := l.endMax(); at < l.First || at > end {
		return nil, &RangeError{What: "fork point", Of: l.of(), Value: uint64(at), From: uint64(l.First), To: uint64(end) + 1}
	}
	if err := l.checkForkSnapshot(at); err != nil {
		return nil, err
	}
	// A newer base may hold entries of a transaction whose marker lies beyond the fork point.
	if c.Base != nil && l.Base != nil && c.GetBase() != uint64(l.Base.Log) {
		return nil, &StaleError{What: "base", Of: l.of(), Have: uint64(l.Base.Log), Want: c.GetBase()}
	}
	f := &fragment.Fork{At: at, Time: fragment.Micros(c.GetTimeMicros()), Ancestors: []fragment.Ancestor{{Log: l.ID, Name: l.Name}}}
	if older := l.Fork; older != nil {
		f.Ancestors = append(f.Ancestors, older.Ancestors[:min(len(older.Ancestors), AncestorsMax-1)]...)
	}
	own := l.AllExtents()
	shared := make([]fragment.SharedExtent, 0, len(l.Shared())+len(own))
	share := func(x fragment.SharedExtent) {
		x.End = min(x.End, at)
		if x.End > max(x.First, l.First) {
			shared = append(shared, x)
		}
	}
	for _, x := range l.Shared() {
		share(x)
	}
	for _, x := range own {
		share(fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: cmp.Or(x.End, at), Key: l.Config.Key})
	}
	f.Shared = slices.Concat(shared) // without spare capacity
	return f, nil
}

// checkSharedExtents refuses a fork of l that needs LevelLongForks.
func (l *Log) checkSharedExtents(f *fragment.Fork) error {
	if len(f.Shared) <= SharedExtentsMax {
		return nil
	}
	return &InvalidError{Field: "fork", Reason: fmt.Sprintf(
		"log %q has %d extents before LSN %d, and more than %d need feature level %d: raise it with wpd cluster upgrade",
		l.Name, len(f.Shared), f.At, SharedExtentsMax, LevelLongForks)}
}

// Shared returns the extents of other logs that hold untrimmed entries of a fork.
func (l *Log) Shared() []fragment.SharedExtent { return l.Fork.From(l.First) }

// OwnFirst returns the lowest LSN that is left of the entries appended to the log itself.
func (l *Log) OwnFirst() fragment.LSN { return max(l.First, l.Fork.Start()) }

// forkLink leads from a log to one of its forks. With a name, log is an ancestor of that name.
// Without one, the fork shares extents of log. With the name BasePrefix, log is the base of
// "fork", which may be any log. With the name SnapshotPrefix, log is the data log of one of its snapshots.
type forkLink struct {
	name      string
	log, fork fragment.LogID
}

func (a forkLink) less(b forkLink) bool {
	return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.log, b.log), cmp.Compare(a.fork, b.fork)) < 0
}

// eachLink calls Delete or ReplaceOrInsert of State.forks for each link to a log.
func (l *Log) eachLink(do func(forkLink) (forkLink, bool)) {
	if l.Base != nil {
		do(forkLink{name: BasePrefix, log: l.Base.Log, fork: l.ID})
	}
	for _, x := range l.Snapshots {
		do(forkLink{name: SnapshotPrefix, log: x.Data, fork: l.ID})
	}
	if l.Fork == nil {
		return
	}
	for _, a := range l.Fork.Ancestors {
		do(forkLink{name: a.Name, log: a.Log, fork: l.ID})
	}
	for i, x := range l.Fork.Shared {
		if i == 0 || l.Fork.Shared[i-1].Log != x.Log {
			do(forkLink{log: x.Log, fork: l.ID})
		}
	}
}

// DeletedSource reports whether a log of that name was deleted, and a fork still descends from it.
func (s *State) DeletedSource(name string) (found bool) {
	s.forks.AscendGreaterOrEqual(forkLink{name: name}, func(k forkLink) bool {
		if k.name != name || name == "" {
			return false
		}
		_, exists := s.Log(k.log)
		found = !exists
		return exists
	})
	return found
}

// Use is the range of LSNs that one log needs of an attachment.
type Use struct {
	Log *Log
	Range
	Trash *TrashItem // that has Log, which is then a copy; nil for a log that exists
}

// Uses returns who needs what a log stored under an attachment: first the log itself, whose range
// has no end, then its forks by id, then the trash. The union of the ranges never grows.
func (s *State) Uses(id fragment.LogID, a fragment.Attachment) (uses []Use) {
	if l, ok := s.Log(id); ok && l.hasAttachment(a) {
		uses = append(uses, Use{Log: l, Range: Range{l.First, NoEnd}})
	}
	s.forks.AscendRange(forkLink{log: id}, forkLink{log: id + 1}, func(k forkLink) bool {
		l, _ := s.Log(k.fork)
		if r, ok := l.sharedRange(id, a); ok {
			uses = append(uses, Use{Log: l, Range: r})
		}
		return true
	})
	return s.appendTrashUses(uses, id, a)
}

// sharedRange returns what a fork needs of an attachment of another log.
func (l *Log) sharedRange(id fragment.LogID, a fragment.Attachment) (Range, bool) {
	shared := l.Shared()
	i, ok := slices.BinarySearchFunc(shared, a, func(x fragment.SharedExtent, a fragment.Attachment) int { return cmp.Compare(x.Attachment, a) })
	if !ok || shared[i].Log != id {
		return Range{}, false
	}
	return Range{max(shared[i].First, l.First), shared[i].End}, true
}

// ForkSharing returns the oldest fork that needs any of a log's entries [from, to); nil if none does.
func (s *State) ForkSharing(id fragment.LogID, from, to fragment.LSN) (fork *Log) {
	s.forks.AscendRange(forkLink{log: id}, forkLink{log: id + 1}, func(k forkLink) bool {
		l, _ := s.Log(k.fork)
		if slices.ContainsFunc(l.Shared(), func(x fragment.SharedExtent) bool {
			return x.Log == id && Range{max(x.First, l.First), x.End}.Count(from, to) > 0
		}) {
			fork = l
		}
		return fork == nil
	})
	return fork
}

func (s *State) checkFork(l *Log) error {
	f := l.Fork
	switch {
	case f == nil:
		return nil
	case !f.Valid() || f.At > lsnMax || len(f.Ancestors) > AncestorsMax:
		return errors.New("its ancestors or shared extents are out of order or range")
	case len(f.Shared) > SharedExtentsMax && s.cluster.Feature < LevelLongForks:
		return fmt.Errorf("it shares %d extents, which needs feature level %d", len(f.Shared), LevelLongForks)
	case len(f.Shared) != len(l.Shared()):
		return fmt.Errorf("it shares an extent below its trim point %d", l.First)
	case l.First < f.At && (len(f.Shared) == 0 || f.Shared[0].First > l.First):
		return fmt.Errorf("no shared extent holds its trim point %d", l.First)
	case len(l.Extents) > 0 && l.Extents[0].First < f.At:
		return fmt.Errorf("its first extent begins before its fork point %d", f.At)
	}
	for _, a := range f.Ancestors {
		if err := CheckLogName(a.Name); err != nil {
			return fmt.Errorf("its ancestor %d: %w", a.Log, err)
		}
	}
	for _, x := range f.Shared {
		if c, ok := s.Chain(x.Epoch); !ok || c.Retired {
			return fmt.Errorf("the chain %s of its shared attachment %d is unknown or retired", x.Epoch, x.Attachment)
		}
		if x.Log == 0 || x.Log >= l.ID {
			return fmt.Errorf("it shares an extent of log %d, which is not older", x.Log)
		}
	}
	return nil
}

// forkProto leaves out the lists, which a snapshot has as records of their own.
func forkProto(f *fragment.Fork) *fsmpb.Fork {
	if f == nil {
		return nil
	}
	return &fsmpb.Fork{At: uint64(f.At), TimeMicros: int64(f.Time)}
}

func forkLists(f *fragment.Fork) (ancestors []*fsmpb.Ancestor, shared []*fsmpb.SharedExtent) {
	if f == nil {
		return nil, nil
	}
	for _, a := range f.Ancestors {
		ancestors = append(ancestors, &fsmpb.Ancestor{Log: uint64(a.Log), Name: a.Name})
	}
	for _, x := range f.Shared {
		shared = append(shared, &fsmpb.SharedExtent{
			Log: uint64(x.Log), Epoch: uint64(x.Epoch), Attachment: uint64(x.Attachment), First: uint64(x.First), End: uint64(x.End),
			KeyId: keyProto(x.Key),
		})
	}
	return ancestors, shared
}

// putForkLists is Frozen.records for the lists of a fork.
func putForkLists(f *fragment.Fork, put func(*fsmpb.Record) bool) bool {
	ancestors, shared := forkLists(f)
	for _, a := range ancestors {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_Ancestor{Ancestor: a}}) {
			return false
		}
	}
	for _, x := range shared {
		if !put(&fsmpb.Record{Record: &fsmpb.Record_SharedExtent{SharedExtent: x}}) {
			return false
		}
	}
	return true
}

func forkOf(p *fsmpb.Fork, ancestors []*fsmpb.Ancestor, shared []*fsmpb.SharedExtent) *fragment.Fork {
	if p == nil {
		return nil
	}
	f := &fragment.Fork{At: fragment.LSN(p.GetAt()), Time: fragment.Micros(p.GetTimeMicros())}
	for _, a := range ancestors {
		f.Ancestors = append(f.Ancestors, ancestorOf(a))
	}
	for _, x := range shared {
		f.Shared = append(f.Shared, sharedExtentOf(x))
	}
	return f
}

func ancestorOf(p *fsmpb.Ancestor) fragment.Ancestor {
	return fragment.Ancestor{Log: fragment.LogID(p.GetLog()), Name: p.GetName()}
}

func sharedExtentOf(p *fsmpb.SharedExtent) fragment.SharedExtent {
	return fragment.SharedExtent{
		Log: fragment.LogID(p.GetLog()), Epoch: fragment.Epoch(p.GetEpoch()), Attachment: fragment.Attachment(p.GetAttachment()),
		First: fragment.LSN(p.GetFirst()), End: fragment.LSN(p.GetEnd()), Key: keyOf(p.GetKeyId()),
	}
}

func (l *loader) ancestor(p *fsmpb.Ancestor) error {
	if l.log == nil || l.log.Fork == nil || len(l.log.Fork.Shared) > 0 {
		return errOrder
	}
	l.log.Fork.Ancestors = append(l.log.Fork.Ancestors, ancestorOf(p))
	return nil
}

func (l *loader) sharedExtent(p *fsmpb.SharedExtent) error {
	if l.log == nil || l.log.Fork == nil {
		return errOrder
	}
	l.log.Fork.Shared = append(l.log.Fork.Shared, sharedExtentOf(p))
	return nil
}
