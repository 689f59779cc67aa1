package metadata

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// The collector deletes objects that old metadata still refer to. So a missing or unexpected object proves nothing by
// itself. Code that reads a chain notes the metadata that it uses, makes its observation, and calls CheckFresh before
// it concludes anything.

// ErrStale discards an observation. The caller looks at the metadata again.
var ErrStale = fmt.Errorf("%w: %w", api.ErrUnavailable, segment.ErrStale)

// NotedChain is a chain's metadata, and the state that they were taken from.
type NotedChain struct {
	*fsm.Chain // nil: unknown
	At         checkpoint.ID
}

func NoteIn(m *fsm.State, e fragment.Epoch) NotedChain {
	c, _ := m.Chain(e)
	return NotedChain{Chain: c, At: checkpoint.Of(m)}
}

func (s *Client) Note(e fragment.Epoch) (c NotedChain) {
	s.View(func(m *fsm.State) { c = NoteIn(m, e) })
	return c
}

// SameObjects reports whether a later state of the chain has released none of c's objects.
func (c NotedChain) SameObjects(later NotedChain) bool {
	return later.Chain != nil && later.State == c.State && later.Retired == c.Retired && later.Compaction.Version == c.Compaction.Version
}

// CheckFresh returns nil if collection cannot explain what the caller has observed of a
// chain. It needs no leader. Errors: ErrStale; the store's.
func (s *Client) CheckFresh(ctx context.Context, used NotedChain) error {
	// Checkpoints that change nothing in this chain must not make a slow caller start over.
	if now := s.Note(used.Epoch); used.SameObjects(now) {
		used = now
	}
	err := checkpoint.CheckFresh(ctx, s.Store, used.At)
	if errors.Is(err, checkpoint.ErrStale) {
		return fmt.Errorf("%w: chain %d: %w", ErrStale, uint64(used.Epoch), err)
	}
	return err
}

// StaleTries is how often an operation starts with newer metadata before it is unavailable.
const StaleTries = 4

// RetryStale calls f, which must take its own view of the metadata, until that view is not
// stale. The first retry needs no leader: usually this node has moved on since f began.
func (s *Client) RetryStale(ctx context.Context, f func() error) error {
	for try := 1; ; try++ {
		err := f()
		if !errors.Is(err, segment.ErrStale) || try == StaleTries || ctx.Err() != nil {
			return err
		}
		if try > 1 {
			s.CatchUp(ctx)
		}
	}
}
