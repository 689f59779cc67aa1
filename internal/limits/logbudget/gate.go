package logbudget

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// inFlightShare is the part of the limit that one node's creations in flight may take, unless there is only one. Other
// nodes do not see them, so it bounds how far a cluster can pass its limit.
const inFlightShare = 32

// need returns the bytes that a command adds, and an *fsm.QuotaError if they do not fit.
func (l NodeLimit) need(s *fsm.State, c *fsmpb.Command) (int64, error) {
	if l.Bytes == 0 || !MayGrow(c) {
		return 0, nil
	}
	added, needsRoom := growth(s, c)
	if !needsRoom {
		return 0, nil
	}
	return bytesOf(added), l.check(s, added)
}

// Gate keeps the concurrent creations of one node within the limit. The zero Gate is ready, and safe for concurrent use.
type Gate struct {
	mu       sync.Mutex
	inFlight int64         // bytes
	left     chan struct{} // closed when a creation ends; nil if none waits
}

// Enter reserves room for a command. The caller proposes it, and then calls leave. If it fits only without the creations in
// flight, Enter waits for those: they may fail, or have the same name. Errors: *fsm.QuotaError, the cause of ctx.
func (g *Gate) Enter(ctx context.Context, l NodeLimit, view func(func(*fsm.State)), c *fsmpb.Command) (leave func(), err error) {
	for {
		bytes, wait, err := g.reserve(l, view, c)
		if err != nil {
			return nil, err
		}
		if wait == nil {
			return func() { g.release(bytes) }, nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// reserve returns the bytes that it has reserved, or a channel to wait for.
func (g *Gate) reserve(l NodeLimit, view func(func(*fsm.State)), c *fsmpb.Command) (bytes int64, wait <-chan struct{}, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var free int64
	view(func(s *fsm.State) {
		bytes, err = l.need(s, c)
		free = l.Bytes - bytesOf(inUse(s))
	})
	if err != nil {
		return 0, nil, err
	}
	alone := g.inFlight == 0
	if alone || bytes == 0 || g.inFlight+bytes <= min(free, l.Bytes/inFlightShare) {
		g.inFlight += bytes
		return bytes, nil, nil
	}
	if g.left == nil {
		g.left = make(chan struct{})
	}
	return 0, g.left, nil
}

func (g *Gate) release(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight -= bytes
	if g.left != nil {
		close(g.left)
		g.left = nil
	}
}
