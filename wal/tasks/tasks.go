// Package tasks runs the background work of a wal.Service, and tells its parts when it closes.
package tasks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// Backoff paces the retries of a step that must succeed in the end.
var Backoff = retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}

// Group is a set of goroutines that end together. Safe for concurrent use.
type Group struct {
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	mu      sync.RWMutex // orders Go and Close
	closed  atomic.Bool
	refusal atomic.Pointer[error]
}

// New returns an empty Group.
func New() *Group {
	g := &Group{}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// Context ends with Stop.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs f in a goroutine; false: the Group is closed.
func (g *Group) Go(f func()) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if !g.Closed() {
		g.wg.Go(f)
	}
	return !g.Closed()
}

// Pause waits before the n-th retry. It returns false if the Group has stopped.
func (g *Group) Pause(n int) bool { return retry.Sleep(g.ctx, Backoff.Delay(n)) == nil }

// Close refuses new goroutines, and lets the running ones go on. False: it was closed before.
func (g *Group) Close() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.closed.Swap(true)
}

// Closed reports whether Close was called.
func (g *Group) Closed() bool { return g.closed.Load() }

// Refuse sets what Err returns from now on. The goroutines go on.
func (g *Group) Refuse(err error) { g.refusal.Store(&err) }

// Err says why the service takes no more calls; nil while it does.
func (g *Group) Err() error {
	if err := g.refusal.Load(); err != nil {
		return *err
	}
	if g.Closed() {
		return api.ErrClosed
	}
	return nil
}

// Stop ends the context and waits for the goroutines.
func (g *Group) Stop() {
	g.cancel()
	g.wg.Wait()
}

// Wait waits for the goroutines.
func (g *Group) Wait() { g.wg.Wait() }
