package node

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// These are what the client of a node stands on: its logs and its garbage collection.
type (
	singleService struct {
		*wal.Service
		*collector
	}
	clusterService struct {
		*service
		*collector
	}
)

// collector implements api.Collector for a node.
type collector struct {
	n *Node

	mu    sync.Mutex // orders calls.Add before calls.Wait
	calls sync.WaitGroup
}

// begin admits a call once the node is open. The returned context also ends when the node
// begins to close, and the node stays open until done is called.
func (c *collector) begin(ctx context.Context) (_ context.Context, done func(), err error) {
	if _, err := c.n.here(ctx); err != nil {
		return nil, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n.isDraining() {
		return nil, nil, api.ErrClosed
	}
	c.calls.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.n.draining, func() { cancel(api.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
		c.calls.Done()
	}, nil
}

// close waits for the calls, which the draining has cancelled.
func (c *collector) close(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls.Wait()
	return nil
}

// RunGC implements api.Collector.
func (c *collector) RunGC(ctx context.Context) (api.GCReport, error) {
	ctx, done, err := c.begin(ctx)
	if err != nil {
		return api.GCReport{}, err
	}
	defer done()
	r, err := c.n.gc.Collect(ctx)
	return api.GCReport{
		Compactions: r.Compaction.Jobs, ReadBytes: r.Compaction.ReadBytes, WrittenBytes: r.Compaction.WrittenBytes,
		RetiredChains: r.Retired, DeletedObjects: r.Deleted.Objects, DeletedBytes: r.Deleted.Bytes,
	}, err
}
