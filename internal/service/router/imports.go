package router

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// promotionsAtOnce bounds the partitions that a promotion visits at a time. It is below the calls that one connection
// between nodes can carry, so that other forwarded calls pass.
const promotionsAtOnce = rpc.StreamsMax * 3 / 4

// imports implements importing.Service.
type imports struct{ router *Router }

// Imports implements logservice.Logs.
func (s *Router) Imports() importing.Service { return imports{s} }

// MayBeImporting reports whether a log is importing, or is not known at this node yet.
func (s *Router) MayBeImporting(log fragment.LogID) (may bool) {
	s.meta.View(func(m *fsm.State) {
		l, ok := m.Log(log)
		may = log > m.HighestLog() || ok && l.Import.Active()
	})
	return may
}

// Create implements importing.Service.
func (i imports) Create(ctx context.Context, spec importing.Spec) (importing.Created, error) {
	return locally(ctx, i.router, func(l *wal.Service) (importing.Created, error) { return l.Imports().Create(ctx, spec) })
}

// SetMirrorState implements importing.Service.
func (i imports) SetMirrorState(ctx context.Context, first fragment.LogID, version uint64, s importing.MirrorState) error {
	_, err := locally(ctx, i.router, func(l *wal.Service) (struct{}, error) {
		return struct{}{}, l.Imports().SetMirrorState(ctx, first, version, s)
	})
	return err
}

// Importing implements importing.Service.
func (i imports) Importing(ctx context.Context, name string) (bool, error) {
	found, err := i.router.Lookup(ctx, name)
	return err == nil && i.router.MayBeImporting(found.ID), err
}

// Open implements importing.Service.
func (i imports) Open(ctx context.Context, log fragment.LogID) (opened importing.Opened, err error) {
	err = i.atWriter(ctx, log, func(ctx context.Context, writer importing.Local) (err error) {
		opened, err = writer.Open(ctx, log)
		return err
	})
	return opened, err
}

// Append implements importing.Service.
func (i imports) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	return i.router.Append(ctx, r, done)
}

// ImportWriters implements importing.Service.
func (i imports) ImportWriters(ctx context.Context, log fragment.LogID, w importing.Writers) error {
	return i.atWriter(ctx, log, func(ctx context.Context, writer importing.Local) error {
		return writer.ImportWriters(ctx, log, w)
	})
}

// Promote implements importing.Service. The first writer commits the promotion of the whole topic, and each records it
// for its own partition.
func (i imports) Promote(ctx context.Context, log fragment.LogID) error {
	if err := i.promoteOne(ctx, log); err != nil || rpc.Forwarded(ctx) {
		return err
	}
	if err := i.router.meta.Confirm(ctx); err != nil {
		return fmt.Errorf("%w: find the other partitions: %v", api.ErrUnavailable, err)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(promotionsAtOnce)
	for _, other := range i.otherPartitions(log) {
		g.Go(func() error { return i.promoteOne(ctx, other) })
	}
	return g.Wait()
}

func (i imports) promoteOne(ctx context.Context, log fragment.LogID) error {
	return i.atWriter(ctx, log, func(ctx context.Context, writer importing.Local) error { return writer.Promote(ctx, log) })
}

// otherPartitions leaves out those that were added after a promotion.
func (i imports) otherPartitions(log fragment.LogID) (others []fragment.LogID) {
	i.router.meta.View(func(m *fsm.State) {
		given, ok := m.Log(log)
		if !ok {
			return
		}
		topic, _ := fsm.SplitPartition(given.Name)
		for p := range given.Partitions() {
			if l, ok := m.Partition(topic, p); ok && l.ID != log && l.Import != nil {
				others = append(others, l.ID)
			}
		}
	})
	return others
}

func (i imports) atWriter(ctx context.Context, log fragment.LogID, f func(context.Context, importing.Local) error) error {
	return i.router.atWriter(ctx, log, true, func(ctx context.Context, w writer) error {
		if remote, ok := w.(*client.Service); ok {
			return f(ctx, remote.Imports())
		}
		return f(ctx, i.router.logs.Imports())
	})
}
