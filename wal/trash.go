package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/maintenance/gc/timegap"
	"github.com/wpd-io/wpd/internal/maintenance/trash"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/trashops"
)

// Trash returns the calls on the trash.
func (s *Service) Trash() trashCalls { return trashCallsOf(s) }

// SetTrashNode gives the trash what it needs from the rest of the node. Call it before the first other call.
func (s *Service) SetTrashNode(n trash.Node) { s.undo.Node = n }

func newUndo(s *Service) *trashops.Service {
	stateOf := func(ctx context.Context, m *fsm.Log) (state fragment.LogState, err error) {
		err = s.meta.RetryStale(ctx, func() (err error) {
			state, _, err = s.reads.StateOf(ctx, m)
			return err
		})
		return state, err
	}
	record := func(ctx context.Context, id fragment.LogID) error { return recordRestored(ctx, s, id) }
	return &trashops.Service{
		Meta: s.meta, Keys: s.keys, Gaps: timegap.NewWatch(), StateOf: stateOf, Record: record, InfoOf: infoOf, Stateless: s.cfg.refusesJournals(),
	}
}

// recordRestored implements trashops.Service.Record. It gives the log up again, so that its first use places it.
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

// trashCalls is the calls on the trash, and those that may add an item to it.
type trashCalls struct {
	api.Trash
	trash.Finisher
	s *Service
}

func trashCallsOf(s *Service) trashCalls { return trashCalls{Trash: s.undo, Finisher: s.undo, s: s} }

// KnownTrash implements logservice.Trash.
func (t trashCalls) KnownTrash(ctx context.Context, prefix string, after uint64) ([]api.TrashItem, error) {
	return t.s.undo.KnownTrash(ctx, prefix, after)
}

// TrimLog implements logservice.Trash.
func (t trashCalls) TrimLog(ctx context.Context, r logservice.Trim) error {
	_, err := t.s.trim(ctx, r.Log, r.Before, r.Keep, func(*log, fragment.LSN) (fragment.LSN, error) { return r.Before, nil })
	return err
}

// TrimLogByTime implements logservice.Trash.
func (t trashCalls) TrimLogByTime(ctx context.Context, r logservice.TrimByTime) (fragment.LSN, error) {
	return t.s.trim(ctx, r.Log, 0, r.Keep, func(l *log, tail fragment.LSN) (fragment.LSN, error) {
		return t.s.reads.Position(ctx, l.read, api.ReadRequest{From: api.FromTime, Time: r.Before, Uncommitted: true}, tail)
	})
}

// DeleteLog implements logservice.Trash.
func (t trashCalls) DeleteLog(ctx context.Context, r logservice.Delete) error {
	return deleteLog(ctx, t.s, r.Log, trashops.Options{Owner: r.Owner})
}

// Gaps implements retention.Trash.
func (t trashCalls) Gaps() *timegap.Watch { return t.s.undo.Gaps }

// TrimExpired implements retention.Trash.
func (t trashCalls) TrimExpired(ctx context.Context, x fsm.Expiry) error {
	_, err := t.s.undo.ProposeWith(ctx, fsm.NewTrim(x.Log, x.Before, x.Before), trashops.Options{Expired: true})
	return err
}
