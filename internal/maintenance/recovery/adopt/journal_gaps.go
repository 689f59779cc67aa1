package adopt

import (
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Gaps are some gaps of a chain, and the entries that they stand for.
type Gaps struct {
	Objects []fsm.LostObjects
	Entries []fsm.LostEntries
}

// acceptJournalGaps records the loss that the operator has accepted for this recovery, so that nothing waits for it.
func (a *adoption) acceptJournalGaps() error {
	for _, e := range slices.Sorted(maps.Keys(a.in.Found.JournalGaps)) {
		gaps := a.in.Found.JournalGaps[e]
		for _, c := range fsm.NewAcceptLosses(e, gaps.Objects, gaps.Entries) {
			// What a chain has no room for stays a problem of wpd verify.
			if err := a.apply(c); err != nil && !errs.Has[*fsm.InvalidError](err) {
				return fmt.Errorf("accept the loss of the journals of chain %d: %w", uint64(e), err)
			}
		}
	}
	return nil
}
