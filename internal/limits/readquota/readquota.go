// Package readquota bounds the cores that one caller's searches use at a node. A search is a read whose
// work is not bounded by what it returns: a filter, a count, or a lookup by key or timestamp.
//
// A search works in short steps, and holds one core of its caller's quota during each. The steps
// get the cores in the order of their arrival, so a long search does not keep a short one out.
package readquota

import (
	"context"
	"runtime"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
)

// Quota is half of the cores of the process, and at least one. Safe for concurrent use.
type Quota struct{ taken chan struct{} }

// New returns a quota of which nothing is taken.
func New() *Quota { return &Quota{taken: make(chan struct{}, Cores())} }

// Cores returns the size of a quota.
func Cores() int { return max(runtime.GOMAXPROCS(0)/2, 1) }

var waiting atomic.Int64

// Waiting returns how many searches of the process wait for their quota.
func Waiting() int64 { return waiting.Load() }

// Core is one search's claim on a quota. Its holder must wait for nothing, neither a client nor
// the bucket. The zero value never waits. Not safe for concurrent use.
type Core struct {
	quota *Quota
	held  bool
}

// Core returns a claim that holds nothing yet. A nil quota has no limit.
func (q *Quota) Core() Core { return Core{quota: q} }

// Take waits for a core, unless c holds one. Its only error is the cause of ctx.
func (c *Core) Take(ctx context.Context) error {
	if c.held || c.quota == nil {
		return nil
	}
	select {
	case c.quota.taken <- struct{}{}:
		c.held = true
		return nil
	default:
	}
	waiting.Add(1)
	defer waiting.Add(-1)
	select {
	case c.quota.taken <- struct{}{}:
		c.held = true
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// TakeFor is turn.TakeFor and then Take. It holds no core while it waits for the turn, whose
// holder may be waiting for a core.
func (c *Core) TakeFor(ctx context.Context, turn *memlimit.LargeBatchTurn, b fragment.Batch) error {
	if memlimit.IsLargeBatch(b) {
		c.Release()
	}
	if err := turn.TakeFor(ctx, b); err != nil {
		return err
	}
	return c.Take(ctx)
}

// Release gives the core back, if c holds one.
func (c *Core) Release() {
	if c.held {
		<-c.quota.taken
		c.held = false
	}
}
