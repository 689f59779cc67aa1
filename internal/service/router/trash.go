package router

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/trash"
	"github.com/wpd-io/wpd/wal/txn"
)

// A log comes back from the trash as a fork, which has a transaction only if it has its marker. So a change
// that the trash keeps first waits for the markers of decided transactions.

const (
	// markersTimeout bounds that wait. A deletion must work on a full disk, and while a coordinator is down.
	markersTimeout = 3 * time.Second
	// tailsAtOnce is how many writers are asked for a tail at a time.
	tailsAtOnce = 256
)

// trashing is the router's state for the trash.
type trashing struct {
	node  trash.Node
	pause txn.Pauser
}

// SetTrash must be called before Start. The router fills in n.Tails.
func (s *Router) SetTrash(n trash.Node, pause txn.Pauser) {
	n.Tails = s.tailsForTrash
	s.trash = trashing{node: n, pause: pause}
}

// betweenCommits calls f once, while a log or topic has the markers of all its decided transactions and no further
// one is decided. If that cannot be had in time, it warns and calls f all the same.
func (s *Router) betweenCommits(ctx context.Context, name string, f func() error) error {
	var logs []*fsm.Log
	s.meta.View(func(m *fsm.State) {
		if m.TrashWindow() != 0 && m.UsesTransactions() && s.trash.pause != nil {
			logs = partitionsOf(m, name)
		}
	})
	if !slices.ContainsFunc(logs, (*fsm.Log).Written) {
		return f()
	}
	waiting, cancel := context.WithTimeout(ctx, markersTimeout)
	defer cancel()
	run := sync.OnceValue(f)
	var unsure error
	if len(logs) == 1 { // one marker is there or not
		unsure = s.txns.settle(waiting, logs[0].ID)
	} else {
		unsure = txn.BetweenCommits(waiting, s.trash.pause, run)
	}
	err := run()
	if err == nil && unsure != nil {
		s.cfg.Logger.Warn("wait for the markers of transactions; the trash may lack the last of them, or a part of one", "name", name, "err", unsure)
	}
	return err
}

// partitionsOf returns all logs of a topic, or the one log of that name.
func partitionsOf(m *fsm.State, name string) (logs []*fsm.Log) {
	first, ok := m.Partition(name, 0)
	if !ok {
		if l, ok := m.LogByName(name); ok {
			return []*fsm.Log{l}
		}
		return nil
	}
	for p := range first.Partitions() {
		if l, ok := m.Partition(name, p); ok {
			logs = append(logs, l)
		}
	}
	return logs
}

// tailsForTrash implements trash.Node.Tails.
func (s *Router) tailsForTrash(ctx context.Context, logs []*fsm.Log) ([]fragment.LSN, error) {
	tails := make([]fragment.LSN, len(logs))
	read := func() error {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(tailsAtOnce)
		for p, l := range logs {
			g.Go(func() (err error) {
				tails[p], _, err = s.Tail(ctx, l.ID, api.Level{Linearizable: true})
				return err
			})
		}
		return g.Wait()
	}
	name := logs[0].Name
	if len(logs) > 1 {
		name, _ = fsm.SplitPartition(name)
		if err := read(); err != nil { // this loads the partitions, so that commits pause only briefly
			return nil, err
		}
	}
	return tails, s.betweenCommits(ctx, name, read)
}

// Trim implements logservice.Retention.
func (s *Router) Trim(ctx context.Context, r logservice.Trim) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.Trim(ctx, r) })
	return err
}

// TrimByTime implements logservice.Retention.
func (s *Router) TrimByTime(ctx context.Context, r logservice.TrimByTime) (fragment.LSN, error) {
	return locally(ctx, s, func(l *wal.Service) (fragment.LSN, error) { return l.TrimByTime(ctx, r) })
}

// Delete implements logservice.Catalog.
func (s *Router) Delete(ctx context.Context, r logservice.Delete) (outcome error) {
	defer s.logOutcome(ctx, r.Log, changelog.Deleted)(&outcome)
	r.Owner = cmp.Or(auth.From(ctx).Creator(), r.Owner)
	if _, err := s.AwaitLocal(ctx); err != nil {
		return err
	}
	var name string
	s.meta.View(func(m *fsm.State) {
		if l, ok := m.Log(r.Log); ok && l.Partitions() == 1 {
			name = l.Name
		}
	})
	return s.betweenCommits(ctx, name, func() error { return s.deleteAtWriter(ctx, r) })
}

// TrashWindow implements logservice.Trash.
func (s *Router) TrashWindow(ctx context.Context) (time.Duration, error) {
	return locally(ctx, s, func(l *wal.Service) (time.Duration, error) { return l.Trash().TrashWindow(ctx) })
}

// SetTrashWindow implements logservice.Trash.
func (s *Router) SetTrashWindow(ctx context.Context, window time.Duration) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.Trash().SetTrashWindow(ctx, window)
	})
	return err
}

// ListTrash implements logservice.Trash.
func (s *Router) ListTrash(ctx context.Context, r logservice.TrashListing) ([]api.TrashItem, error) {
	return locally(ctx, s, func(l *wal.Service) ([]api.TrashItem, error) { return l.Trash().ListTrash(ctx, r) })
}

// RestoreTrash implements logservice.Trash.
func (s *Router) RestoreTrash(ctx context.Context, r api.TrashRestore) (api.TrashRestored, error) {
	return locally(ctx, s, func(l *wal.Service) (api.TrashRestored, error) { return l.Trash().RestoreTrash(ctx, r) })
}

// PurgeTrash implements logservice.Trash.
func (s *Router) PurgeTrash(ctx context.Context, name string, id uint64) (int, error) {
	return locally(ctx, s, func(l *wal.Service) (int, error) { return l.Trash().PurgeTrash(ctx, name, id) })
}

// EmptyTrash implements logservice.Trash.
func (s *Router) EmptyTrash(ctx context.Context) (int, error) {
	return locally(ctx, s, func(l *wal.Service) (int, error) { return l.Trash().EmptyTrash(ctx) })
}
