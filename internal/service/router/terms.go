package router

import (
	"context"
	"fmt"
	"math"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// checkTermLevel refuses a term above 32 bits while the log's writer may be of an earlier release. Such a node
// would ignore the term, and open an ordinary producer.
func (s *Router) checkTermLevel(ctx context.Context, term uint64) error {
	if term <= math.MaxUint32 {
		return nil
	}
	if _, err := s.AwaitLocal(ctx); err != nil {
		return err
	}
	level := func() (level uint64) {
		s.meta.View(func(m *fsm.State) { level = m.Cluster().Feature })
		return level
	}
	if level() >= fsm.LevelTerms64 {
		return nil
	}
	if err := s.meta.Confirm(ctx); err != nil { // the level may just have been raised
		return fmt.Errorf("%w: look up the feature level: %w", api.ErrUnavailable, err)
	}
	if have := level(); have < fsm.LevelTerms64 {
		return fmt.Errorf("term %d has more than 32 bits: %w", term, &api.LevelError{Need: fsm.LevelTerms64, Have: have})
	}
	return nil
}
