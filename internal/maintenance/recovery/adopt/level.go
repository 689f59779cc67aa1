package adopt

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm"
)

// raiseLevel sets the highest feature level that a chain records, and at least one that nodes serve.
func (a *adoption) raiseLevel() error {
	have := a.state.Cluster().Feature
	level := max(have, fsm.LevelServed)
	for _, c := range a.in.Found.Chains {
		level = max(level, c.Level)
	}
	if level == have {
		return nil
	}
	if err := a.apply(fsm.NewSetFeature(have, level)); err != nil {
		return fmt.Errorf("raise the feature level to %d: %w", level, err)
	}
	return nil
}
