package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/checkpoint"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// The collector deletes objects that old metadata still refer to. So a missing or unexpected
// object proves nothing by itself. Code that reads a chain notes the metadata that it uses,
// makes its observation, and calls checkFresh before it concludes anything.

// errStale discards an observation. The caller looks at the metadata again.
var errStale = fmt.Errorf("%w: %w", api.ErrUnavailable, segment.ErrStale)

// notedChain is a chain's metadata, and the state that they were taken from.
type notedChain struct {
	*fsm.Chain // nil: unknown
	at         checkpoint.ID
}

func noteIn(m *fsm.State, e fragment.Epoch) notedChain {
	c, _ := m.Chain(e)
	return notedChain{Chain: c, at: checkpoint.Of(m)}
}

func (s *Service) note(e fragment.Epoch) (c notedChain) {
	s.cfg.Meta.View(func(m *fsm.State) { c = noteIn(m, e) })
	return c
}

// sameObjects reports whether a later state of the chain has released none of c's objects.
func (c notedChain) sameObjects(later notedChain) bool {
	return later.Chain != nil && later.State == c.State && later.Retired == c.Retired && later.Compaction.Version == c.Compaction.Version
}

// checkFresh returns nil if collection cannot explain what the caller has observed of a
// chain. It needs no leader. Errors: errStale; the store's.
func (s *Service) checkFresh(ctx context.Context, used notedChain) error {
	// Checkpoints that change nothing in this chain must not make a slow caller start over.
	if now := s.note(used.Epoch); used.sameObjects(now) {
		used = now
	}
	err := checkpoint.CheckFresh(ctx, s.cfg.Store, used.at)
	if errors.Is(err, checkpoint.ErrStale) {
		return fmt.Errorf("%w: chain %d: %w", errStale, uint64(used.Epoch), err)
	}
	return err
}

// staleTries is how often an operation starts with newer metadata before it is unavailable.
const staleTries = 4

// retryStale calls f, which must take its own view of the metadata, until that view is not
// stale. The first retry needs no leader: usually this node has moved on since f began.
func (s *Service) retryStale(ctx context.Context, f func() error) error {
	for try := 1; ; try++ {
		err := f()
		if !errors.Is(err, segment.ErrStale) || try == staleTries || ctx.Err() != nil {
			return err
		}
		if try > 1 {
			s.catchUp(ctx)
		}
	}
}

// readSlice reads the slice of a row. Damage in the result is real. Errors: errStale if the
// row has to be looked up again; the store's.
func (s *Service) readSlice(ctx context.Context, at place, row fragment.Row) (segment.Slice, error) {
	slice, err := s.reader.SliceIn(ctx, at.view.View, at.stay, at.stored(row))
	slice = at.forFork(slice)
	if err != nil || len(slice.Damage) == 0 || row.Lost { // a lost row was checked when it was looked up
		return slice, err
	}
	if used := at.view.meta; !used.sameObjects(s.note(used.Epoch)) {
		return segment.Slice{}, fmt.Errorf("%w: chain %d has changed", errStale, uint64(used.Epoch))
	}
	return slice, at.view.Fresh(ctx)
}
