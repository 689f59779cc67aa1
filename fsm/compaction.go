package fsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Compaction is the state of a chain's compactions. A chain has at most one job.
type Compaction struct {
	// Version counts the jobs that were committed. A job is planned on one version and
	// begins only on that one: so its result never names an object that another job dropped.
	Version  uint64
	Job      fragment.Job // the one under way; zero: none
	From, To uint64       // the objects that it compacts
}

// CompactionError refuses a command that a compaction has overtaken, or a compaction that
// another command has. The proposer looks at the chain again.
type CompactionError struct {
	Epoch  fragment.Epoch
	Reason string
}

func (e *CompactionError) Error() string { return fmt.Sprintf("chain %s: %s", e.Epoch, e.Reason) }

// StaleSealError refuses a second, different seal of a chain whose objects may have been
// collected. Its proposer has walked a chain that is no longer all there.
type StaleSealError struct{ Epoch fragment.Epoch }

func (e *StaleSealError) Error() string {
	return fmt.Sprintf("chain %s is sealed and compacted already", e.Epoch)
}

// NewBeginCompaction starts a job on adjacent cuts of Chain.Compactable, and abandons the
// chain's job before it. version is the chain's Compaction.Version that the job was planned
// on. Result.Job names the job. Refused with *CompactionError, *NotFoundError.
func NewBeginCompaction(e fragment.Epoch, from, to, version uint64) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_BeginCompaction{BeginCompaction: &fsmpb.BeginCompaction{
		Epoch: uint64(e), From: from, To: to, Version: version,
	}}}
}

// NewCompact ends a job: one compacted cut takes the place of its cuts. index names the
// first of fragment.CompactedIndexKeys. The same again is no change. Refused with
// *CompactionError if the job was abandoned, *NotFoundError, *InvalidError.
func NewCompact(e fragment.Epoch, job fragment.Job, index fragment.IndexRef) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_Compact{Compact: &fsmpb.Compact{
		Epoch: uint64(e), Job: jobProto(job), Index: refProto(index),
	}}}
}

// NewRetireChains retires those of the chains that State.Retirable yields, and skips the others.
func NewRetireChains(epochs []fragment.Epoch) *fsmpb.Command {
	c := &fsmpb.RetireChains{}
	for _, e := range epochs {
		c.Epochs = append(c.Epochs, uint64(e))
	}
	return &fsmpb.Command{Command: &fsmpb.Command_RetireChains{RetireChains: c}}
}

// Compactable returns the ranges that a job may cover. Of a sealed chain these are all
// cuts, and what lies between them and the seal, under the seal's index. Of any other
// chain the last cut is left out, because its sealers start from it.
func (c *Chain) Compactable() []fragment.Cut {
	switch end := c.cutEnd(); {
	case c.Retired:
		return nil
	case c.State != ChainSealed:
		return c.Cuts[:max(len(c.Cuts)-1, 0)]
	case c.Seal.At > end:
		return append(slices.Clip(c.Cuts), fragment.Cut{From: end, To: c.Seal.At, Index: c.Seal.Index})
	}
	return c.Cuts
}

// collectable reports whether fragments that the chain counts may have been deleted.
func (c *Chain) collectable() bool {
	return c.Retired || slices.ContainsFunc(c.Cuts, fragment.Cut.Compacted)
}

// canCompact reports whether adjacent ranges of Compactable cover exactly [from, to).
func (c *Chain) canCompact(from, to uint64) bool {
	all := c.Compactable()
	return from < to && slices.ContainsFunc(all, func(x fragment.Cut) bool { return x.From == from }) &&
		slices.ContainsFunc(all, func(x fragment.Cut) bool { return x.To == to })
}

func (s *State) beginCompaction(index uint64, c *fsmpb.BeginCompaction) (Result, error) {
	old, err := s.chain(fragment.Epoch(c.GetEpoch()))
	switch {
	case err != nil:
		return Result{}, err
	case old.Compaction.Version != c.GetVersion():
		return Result{}, &CompactionError{Epoch: old.Epoch, Reason: "it was compacted after this job was planned"}
	case !old.canCompact(c.GetFrom(), c.GetTo()):
		return Result{}, &CompactionError{Epoch: old.Epoch, Reason: fmt.Sprintf("no cuts that may be compacted cover exactly [%d, %d)", c.GetFrom(), c.GetTo())}
	}
	next := *old
	next.Compaction.Job = fragment.Job{Incarnation: s.cluster.Incarnation, Index: index}
	next.Compaction.From, next.Compaction.To = c.GetFrom(), c.GetTo()
	s.putChain(&next)
	return Result{Epoch: next.Epoch, Job: next.Compaction.Job}, nil
}

func (s *State) compact(c *fsmpb.Compact) (Result, error) {
	job, index := jobOf(c.GetJob()), refOf(c.GetIndex())
	if err := checkRef("index", index); err != nil {
		return Result{}, err
	}
	old, err := s.chain(fragment.Epoch(c.GetEpoch()))
	switch {
	case err != nil:
		return Result{}, err
	case job.IsZero() || index.Key != fragment.CompactedIndexKeys(old.Epoch, job)[0]:
		return Result{}, &InvalidError{Field: "index", Reason: fmt.Sprintf("%s is not the index of this job", index.Key)}
	case slices.ContainsFunc(old.Cuts, func(x fragment.Cut) bool { return x.Index == index }):
		return Result{Epoch: old.Epoch, Job: job}, nil
	case old.Compaction.Job != job:
		return Result{}, &CompactionError{Epoch: old.Epoch, Reason: "the job was abandoned"}
	}
	cut := fragment.Cut{From: old.Compaction.From, To: old.Compaction.To, Index: index}
	i, _ := old.cutFrom(cut.From)
	j, _ := old.cutFrom(cut.To)
	next := *old
	next.Cuts = slices.Concat(old.Cuts[:i], []fragment.Cut{cut}, old.Cuts[j:])
	next.Compaction = Compaction{Version: old.Compaction.Version + 1}
	s.putChain(&next)
	return Result{Epoch: next.Epoch, Job: job}, nil
}

// abandonJobs ends all jobs, for a new incarnation.
func (s *State) abandonJobs() {
	for _, old := range slices.Collect(s.Chains()) {
		if !old.Compaction.Job.IsZero() {
			next := *old
			next.Compaction = Compaction{Version: old.Compaction.Version}
			s.putChain(&next)
		}
	}
}

// Retirable returns, in order, the sealed chains that are not retired and that no log has
// an extent on, not even in the trash.
func (s *State) Retirable() []fragment.Epoch {
	unused := make(map[fragment.Epoch]bool)
	for c := range s.Chains() {
		if _, used := s.chainUses.Get(chainUse{epoch: c.Epoch}); c.State == ChainSealed && !c.Retired && !used {
			unused[c.Epoch] = true
		}
	}
	var extents []Extent
	for l := range s.trashedLogs() {
		if len(unused) == 0 {
			break
		}
		extents = l.appendExtents(extents[:0])
		for _, x := range extents {
			delete(unused, x.Epoch)
		}
		for _, x := range l.Shared() {
			delete(unused, x.Epoch)
		}
	}
	return slices.Sorted(maps.Keys(unused))
}

func (s *State) retireChains(c *fsmpb.RetireChains) (Result, error) {
	retirable := s.Retirable()
	for _, e := range c.GetEpochs() {
		if _, ok := slices.BinarySearch(retirable, fragment.Epoch(e)); !ok {
			continue
		}
		old, _ := s.Chain(fragment.Epoch(e))
		next := *old
		next.Retired, next.Cuts, next.Seal.Index, next.Compaction = true, nil, fragment.IndexRef{}, Compaction{}
		next.accepted = acceptedLoss{}
		s.putChain(&next)
	}
	return Result{}, nil
}

func (c *Chain) checkCompaction() error {
	job, n := c.Compaction, len(c.Cuts)
	switch {
	case c.Retired && (c.State != ChainSealed || n > 0 || c.Seal.Index != fragment.IndexRef{}):
		return errors.New("it is retired, but is not sealed or still has indexes")
	case c.State != ChainSealed && n > 0 && c.Cuts[n-1].Compacted():
		return errors.New("it is not sealed, but its last cut is compacted")
	case job.Job.IsZero() && job.To != 0, !job.Job.IsZero() && !c.canCompact(job.From, job.To):
		return fmt.Errorf("its compaction %+v does not fit its cuts", job)
	}
	return nil
}
