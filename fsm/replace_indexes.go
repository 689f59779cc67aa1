package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// NewReplaceIndexes gives a sealed chain rebuilt indexes: that of its seal, and that of a cut unless it is nil.
// The cut takes the place of those in its range, and may reach up to the seal. Only a recovery applies it.
// Refused with *ChainStateError, *InvalidError, *NotFoundError.
func NewReplaceIndexes(e fragment.Epoch, cut *fragment.Cut, seal Seal) *fsmpb.Command {
	c := &fsmpb.ReplaceIndexes{Seal: NewSeal(e, seal).GetSeal()}
	if cut != nil {
		c.Cut = cutProto(*cut)
	}
	return &fsmpb.Command{Command: &fsmpb.Command_ReplaceIndexes{ReplaceIndexes: c}}
}

func replaceIndexes(s *State, c *fsmpb.ReplaceIndexes) (Result, error) {
	seal := Seal{At: c.GetSeal().GetAt(), Index: refOf(c.GetSeal().GetIndex())}
	old, err := s.chain(fragment.Epoch(c.GetSeal().GetEpoch()))
	switch {
	case err != nil:
		return Result{}, err
	case old.State != ChainSealed:
		return Result{}, &ChainStateError{Epoch: old.Epoch, Have: old.State, Want: ChainSealed}
	case seal.At != old.Seal.At:
		return Result{}, &InvalidError{Field: "seal", Reason: fmt.Sprintf("is at %d, but chain %s is sealed at %d", seal.At, old.Epoch, old.Seal.At)}
	}
	next := *old
	next.Seal = seal
	next.Compaction = Compaction{Version: old.Compaction.Version + 1}
	if c.GetCut() != nil {
		cut := fragment.Cut{From: c.GetCut().GetFrom(), To: c.GetCut().GetTo(), Index: refOf(c.GetCut().GetIndex())}
		i := sort.Search(len(old.Cuts), func(i int) bool { return old.Cuts[i].From >= cut.From })
		j := max(i, sort.Search(len(old.Cuts), func(j int) bool { return old.Cuts[j].To > cut.To }))
		if !cut.Compacted() && slices.ContainsFunc(old.Cuts[i:j], fragment.Cut.Compacted) {
			return Result{}, &InvalidError{Field: "cut", Reason: "replaces a compacted cut, but is not compacted"}
		}
		next.Cuts = slices.Concat(old.Cuts[:i], []fragment.Cut{cut}, old.Cuts[j:])
	}
	if err := cmp.Or(next.checkSegments(), next.checkCompaction()); err != nil {
		return Result{}, &InvalidError{Field: "chain " + old.Epoch.String(), Reason: err.Error()}
	}
	s.putChain(&next)
	return Result{Epoch: next.Epoch}, nil
}
