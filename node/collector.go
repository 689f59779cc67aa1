package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retention"
)

// collector implements logservice.Collector for a node.
type collector struct {
	n *Node

	mu    sync.Mutex // orders calls.Add before calls.Wait
	calls sync.WaitGroup

	started chan struct{} // holds one for the cycle of StartGC that runs, and one for the next
	surveys chan struct{} // holds one for each survey; each has a copy of the metadata

	paused *fsm.Selection // the logs whose retention is paused
}

// askNodePatience is how long the status waits for another node.
const askNodePatience = 5 * time.Second

func (c *collector) init(n *Node) {
	c.n, c.started, c.surveys = n, make(chan struct{}, 2), make(chan struct{}, 2)
	c.paused = fsm.Select(retention.Paused)
}

// begin admits a call once the node is open. The returned context also ends when the node
// begins to close, and the node stays open until done is called.
func (c *collector) begin(ctx context.Context) (_ context.Context, done func(), err error) {
	if _, err := c.n.router.AwaitLocal(ctx); err != nil {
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

// do runs f as a call, and puts its error into the terms of package api.
func (c *collector) do(ctx context.Context, f func(context.Context) error) error {
	ctx, done, err := c.begin(ctx)
	if err != nil {
		return err
	}
	defer done()
	err = f(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, api.ErrGCPaused):
		return api.ErrGCPaused
	case ctx.Err() != nil:
		return c.n.router.Explain(context.Cause(ctx))
	}
	// Not wrapped: a missing object must not look like a missing log.
	return c.n.router.Explain(fmt.Errorf("%w: %v", api.ErrUnavailable, err))
}

// SetGCPaused implements logservice.Collector.
func (c *collector) SetGCPaused(ctx context.Context, paused bool) error {
	if err := c.n.writable(); err != nil {
		return err
	}
	return c.do(ctx, func(ctx context.Context) error { return c.n.gc.SetPaused(ctx, paused) })
}

// RunGC implements logservice.Collector.
func (c *collector) RunGC(ctx context.Context, cycle logservice.Cycle) (report api.GCReport, err error) {
	if err := c.n.writable(); err != nil {
		return api.GCReport{}, err
	}
	err = c.do(ctx, func(ctx context.Context) error {
		purged, err := c.n.gc.EmptyTrash(ctx, cycle)
		if err != nil {
			return err
		}
		r, err := c.n.gc.Collect(ctx, cycle)
		report = api.GCReport{
			TrimmedLogs: r.Trimmed, Compactions: r.Compaction.Jobs, CleanedLogs: r.Cleaning.Logs, RemovedEntries: r.Cleaning.Removed,
			ReadBytes: r.Compaction.ReadBytes + r.Cleaning.ReadBytes, WrittenBytes: r.Compaction.WrittenBytes + r.Cleaning.WrittenBytes,
			RetiredChains: r.Retired, DeletedObjects: r.Deleted.Objects, DeletedBytes: r.Deleted.Bytes, PurgedItems: purged + r.PurgedItems,
		}
		return err
	})
	return report, err
}

// StartGC implements logservice.Collector.
func (c *collector) StartGC(ctx context.Context, cycle logservice.Cycle) error {
	if err := c.n.writable(); err != nil {
		return err
	}
	return c.do(ctx, func(ctx context.Context) error {
		// Now, and not when the cycle gets its turn: what is deleted after this call must stay in the trash.
		if _, err := c.n.gc.EmptyTrash(ctx, cycle); err != nil {
			return err
		}
		select {
		case c.started <- struct{}{}:
		default:
			return nil // a cycle is waiting to begin, and serves this call too
		}
		c.calls.Go(func() {
			defer func() { <-c.started }()
			if _, err := c.n.gc.Collect(c.n.draining, cycle); err != nil && !c.n.isDraining() {
				c.n.cfg.Logger.Warn("garbage collection", "err", err)
			}
		})
		return nil
	})
}

// GCStatus implements logservice.Collector. A forwarded call is another node's question about this one,
// and wpd status asks the same. The answer needs neither a leader nor the bucket.
func (c *collector) GCStatus(ctx context.Context) (s api.GCStatus, err error) {
	err = c.do(ctx, func(ctx context.Context) error {
		if rpc.Forwarded(ctx) || rpc.HasFlag(ctx, rpc.MetadataThisNode) {
			s.Nodes = []api.GCNode{c.self()}
			return nil
		}
		if err := c.confirmUnlessFull(ctx); err != nil {
			return err
		}
		// The nodes first: if none runs a cycle, the totals include what the last one did.
		s.Nodes = c.nodes(ctx)
		if err := c.confirmUnlessFull(ctx); err != nil {
			return err
		}
		var x fsm.Collection
		c.n.member.View(func(m *fsm.State) { x = m.Collection() })
		s.Paused, s.Pending, s.DeletedObjects, s.DeletedBytes = x.Paused, x.Pending(), x.Objects, x.Bytes
		s.RetentionPaused = c.n.retentionPaused()
		s.TrashItems, s.TrashWindow = c.n.gc.Trash()
		if x.Time != 0 {
			s.Collected = time.UnixMicro(int64(x.Time)).UTC()
		}
		all, err := checkpoint.List(ctx, c.n.store)
		for _, id := range all {
			s.Checkpoints = append(s.Checkpoints, id.Key())
		}
		return err
	})
	return s, err
}

// confirmUnlessFull lets a stateless node give its status while a full bucket blocks its metadata.
func (c *collector) confirmUnlessFull(ctx context.Context) error {
	err := c.n.gc.Confirm(ctx)
	if errors.Is(err, reserve.ErrFull) {
		return nil // the status says so
	}
	return err
}

func (c *collector) self() api.GCNode {
	queued := len(c.started) > 0
	running, lastErr := c.n.gc.Status()
	me := api.GCNode{Name: c.n.member.Name(), Running: running || queued, Requests: c.n.requests.rates(c.n.store)}
	if lastErr != nil {
		me.LastError = lastErr.Error()
	}
	me.BucketFull = c.n.reserve.Full() != nil
	return me
}

// nodes returns the status of every member, by name.
func (c *collector) nodes(ctx context.Context) []api.GCNode {
	var others []*fsm.Node
	c.n.member.View(func(m *fsm.State) {
		for x := range m.Nodes() {
			if !x.Removed && x.Identity != c.n.member.Identity() && c.n.peers != nil {
				others = append(others, x)
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, askNodePatience)
	defer cancel()
	all := make([]api.GCNode, len(others))
	var wg sync.WaitGroup
	for i, x := range others {
		wg.Go(func() {
			var err error
			if all[i], err = c.askNode(ctx, x); err != nil {
				all[i] = api.GCNode{Name: x.Name, Unreachable: err.Error()}
			}
		})
	}
	wg.Wait()
	all = append(all, c.self())
	slices.SortFunc(all, func(a, b api.GCNode) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (c *collector) askNode(ctx context.Context, x *fsm.Node) (api.GCNode, error) {
	at, err := c.n.router.Remote(ctx, x.GRPC)
	if err != nil {
		return api.GCNode{}, err
	}
	s, err := at.GCStatus(ctx)
	if err != nil {
		return api.GCNode{}, err
	}
	if len(s.Nodes) != 1 || s.Nodes[0].Name != x.Name {
		return api.GCNode{}, fmt.Errorf("another node answers at %s", x.GRPC)
	}
	return s.Nodes[0], nil
}

// survey runs f on a forecast of the metadata. For purge, see gc.Service.Forecast.
func (c *collector) survey(ctx context.Context, purge *logservice.Cycle, f func(context.Context, gc.SurveySource) error) error {
	return c.do(ctx, func(ctx context.Context) error {
		select {
		case c.surveys <- struct{}{}:
			defer func() { <-c.surveys }()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		src, err := c.n.gc.Forecast(ctx, c.n.retention.Plan, purge)
		if err != nil {
			return err
		}
		return f(ctx, src)
	})
}

// PlanGC implements logservice.Collector.
func (c *collector) PlanGC(ctx context.Context, cycle logservice.Cycle, each func(api.Garbage) error) (p api.GCPlan, err error) {
	var stopped error // the caller's own, which it gets back unchanged
	err = c.survey(ctx, &cycle, func(ctx context.Context, src gc.SurveySource) (err error) {
		p, err = gc.Survey(ctx, src, func(o api.Garbage) error {
			if each != nil {
				stopped = each(o)
			}
			return stopped
		})
		return err
	})
	if err != nil {
		return api.GCPlan{}, cmp.Or(stopped, err)
	}
	return p, nil
}

// Usage implements logservice.Collector.
func (c *collector) Usage(ctx context.Context, prefix string) (u api.Usage, err error) {
	err = c.survey(ctx, nil, func(ctx context.Context, src gc.SurveySource) (err error) {
		var sum api.RequestRates
		var missing []string
		for _, x := range c.nodes(ctx) {
			r := x.Requests
			sum = api.RequestRates{Create: sum.Create + r.Create, Read: sum.Read + r.Read, List: sum.List + r.List, Delete: sum.Delete + r.Delete}
			if x.Unreachable != "" {
				missing = append(missing, gc.RequestsLeftOut+x.Name+": "+x.Unreachable)
			}
		}
		// Appends are averaged over an hour too, unless the node and all logs are younger.
		age := time.Since(c.n.started)
		for l := range src.State.Logs("") {
			if age = max(age, time.Since(time.UnixMicro(int64(l.Created)))); age >= rateWindow {
				break
			}
		}
		if u, err = gc.SurveyUsage(ctx, src, prefix, sum, min(max(age, rateWindowMin), rateWindow)); err != nil {
			return err
		}
		u.Bucket, u.Skipped = c.n.store.URL(), append(u.Skipped, missing...)
		return nil
	})
	return u, err
}
