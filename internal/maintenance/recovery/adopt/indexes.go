package adopt

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fsm"
)

// replaceIndexes commits the rebuilt indexes. All chains must be sealed.
func (a *adoption) replaceIndexes() error {
	for _, e := range slices.Sorted(maps.Keys(a.in.Found.Rebuilt)) {
		x := a.in.Found.Rebuilt[e]
		c, known := a.state.Chain(e)
		if !known || !x.Changed {
			continue
		}
		if err := a.applyAll(x.Commands(c)); err != nil {
			return fmt.Errorf("replace the lost indexes of chain %d: %w", uint64(e), err)
		}
		a.report.ChainsReindexed = append(a.report.ChainsReindexed, uint64(e))
	}
	return nil
}

// listStatesLost reports the logs whose next writer starts from a state that a rebuilt index lacks.
func (a *adoption) listStatesLost(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	for e, x := range a.in.Found.Rebuilt {
		for _, id := range x.StatesLost {
			l, ok := a.state.Log(id)
			if !ok || fsm.Internal(l.Name) { // no producer of an internal log outlives a recovery
				continue
			}
			_, from, err := logs.lastState(ctx, l)
			if err != nil {
				return err
			}
			if from == e {
				a.report.StatesLost = append(a.report.StatesLost, l.Name)
			}
		}
	}
	slices.Sort(a.report.StatesLost)
	return a.listUnmarked(ctx, logs)
}
