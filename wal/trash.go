package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// Trash returns the calls on the trash.
func (s *Service) Trash() *Trash { return s.trash }

// SetTrashNode gives the trash what it needs from the rest of the node. Call it before the first other call.
func (s *Service) SetTrashNode(n trash.Node) { s.trash.node = n }

func newTrash(s *Service) *Trash {
	stateOf := func(ctx context.Context, m *fsm.Log) (state fragment.LogState, err error) {
		err = s.meta.RetryStale(ctx, func() (err error) {
			state, _, err = s.reads.StateOf(ctx, m)
			return err
		})
		return state, err
	}
	record := func(ctx context.Context, id fragment.LogID) error { return recordRestored(ctx, s, id) }
	return &Trash{
		meta: s.meta, Keys: s.keys, gaps: trash.NewGapWatch(), StateOf: stateOf, Record: record, InfoOf: infoOf, Stateless: s.cfg.refusesJournals(),
	}
}

// recordRestored implements Trash.Record. It gives the log up again, so that its first use places it.
func recordRestored(ctx context.Context, s *Service, id fragment.LogID) error {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if _, err := s.attached(ctx, l, l.handoverCount()); err != nil {
		return err
	}
	if err := (participant{s}).writeOwedMarkers(ctx, l); err != nil {
		return err
	}
	return s.Release(ctx, id)
}
