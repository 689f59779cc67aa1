package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// leaveEvery is how often a client whose home is sick looks for another.
const leaveEvery = 3 * time.Second

// leaveSick looks for a ready node if n, which has said that it is sick, is home. Calls go to n until there is one.
// The channel is closed if home moves. It is nil if n is not home.
func (p *pool) leaveSick(n *node) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.home.Load() != n {
		return nil
	}
	if p.left == nil {
		p.left = make(chan struct{})
		p.wg.Go(func() { p.leave(n) })
	}
	return p.left
}

func (p *pool) leave(sick *node) {
	others := slices.DeleteFunc(p.candidates(), func(n *node) bool { return n == sick })
	slices.SortStableFunc(others, func(a, b *node) int { return cmp.Compare(rank(a), rank(b)) })
	moved := p.moveHome(p.ctx, others)
	if !moved {
		_ = retry.Sleep(p.ctx, leaveEvery) // it ends early if the client is closed
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if moved {
		close(p.left)
	}
	p.left = nil
}
