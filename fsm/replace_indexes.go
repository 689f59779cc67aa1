package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// levelReplaceIndexes is the level at which the command could be proposed. A recovery applies it directly at
// any level, because its result is a chain like any other.
const levelReplaceIndexes uint64 = 7

func replaceIndexes(s *State, c *fsmpb.ReplaceIndexes) (Result, error) {
	cut := Cut{From: c.GetCut().GetFrom(), To: c.GetCut().GetTo(), Index: refOf(c.GetCut().GetIndex())}
	seal := Seal{At: c.GetSeal().GetAt(), Index: refOf(c.GetSeal().GetIndex())}
	old, err := s.chain(fragment.Epoch(c.GetSeal().GetEpoch()))
	if err != nil {
		return Result{}, err
	}
	if old.State != ChainSealed {
		return Result{}, &ChainStateError{Epoch: old.Epoch, Have: old.State, Want: ChainSealed}
	}
	first := slices.IndexFunc(old.Cuts, func(x Cut) bool { return x.From == cut.From })
	dropsCompacted := slices.ContainsFunc(old.Cuts, func(x Cut) bool { return x.To > cut.To && x.Compacted() })
	switch {
	case seal.At != old.Seal.At:
		return Result{}, &InvalidError{Field: "seal", Reason: fmt.Sprintf("is at %d, but chain %s is sealed at %d", seal.At, old.Epoch, old.Seal.At)}
	case first < 0 || dropsCompacted || !cut.Compacted():
		return Result{}, &InvalidError{Field: "cut", Reason: "is not a compacted cut from the beginning of a cut to the end of the last compacted one"}
	}
	next := *old
	next.Cuts = slices.Concat(old.Cuts[:first], []Cut{cut})
	next.Seal = seal
	next.Compaction = Compaction{Version: old.Compaction.Version + 1}
	if err := cmp.Or(next.checkSegments(), next.checkCompaction()); err != nil {
		return Result{}, &InvalidError{Field: "chain " + old.Epoch.String(), Reason: err.Error()}
	}
	s.putChain(&next)
	return Result{Epoch: next.Epoch}, nil
}
