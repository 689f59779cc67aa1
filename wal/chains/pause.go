package chains

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// Pauser stops all chains of a node for a moment, including those that are opened meanwhile. As without a lease, they
// accept batches, but start no create and send no record to the journals. Safe for concurrent use.
type Pauser struct {
	set *Set
	mu  sync.Mutex // held to begin or end a pause
	// current is read by the writers under their own locks. Pauses do not overlap, so a series of them cannot starve appends.
	current atomic.Pointer[pause]
}

type pause struct {
	id     uint64
	expiry *time.Timer
	last   map[*Chain]uint64
}

// Pauser returns the pauser of the set's chains.
func (s *Set) Pauser() *Pauser { return &s.pauser }

// Self says whose chains they are.
func (p *Pauser) Self() (identity string, boot uint64) {
	return p.set.meta.Self.Node, p.set.meta.Self.Boot
}

// stops reports whether a chain must wait. One that is not listed only probes its journals, and nothing would wake it.
func (p *Pauser) stops(c *Chain) bool { return p.current.Load() != nil && c.listed.Load() }

// Begin starts a pause that ends by itself after limit, and fixes the last fragment of each chain.
func (p *Pauser) Begin(id uint64, limit time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current.Load() != nil {
		return &api.BusyError{What: "another backup has paused the writes"}
	}
	next := &pause{id: id, last: make(map[*Chain]uint64)}
	next.expiry = time.AfterFunc(limit, func() { p.Cancel(id) })
	p.current.Store(next)
	for _, c := range p.chains() {
		last, err := c.Writer.Boundary()
		if err != nil {
			p.resumeLocked(id)
			return fmt.Errorf("%w: chain %d has ended: %v", api.ErrUnavailable, uint64(c.Epoch), err)
		}
		next.last[c] = last
	}
	return nil
}

// Finish ends a pause that has not expired. It returns the last fragment of each chain by epoch, once all are in the bucket.
// A chain that it leaves out was sealed before the pause, or had taken no batch by then.
func (p *Pauser) Finish(ctx context.Context, id uint64) (map[uint64]uint64, error) {
	p.mu.Lock()
	ended := p.resumeLocked(id)
	p.mu.Unlock()
	if ended == nil {
		return nil, fmt.Errorf("%w: the pause of writes has expired", api.ErrUnavailable)
	}
	byEpoch := make(map[uint64]uint64, len(ended.last))
	for c, last := range ended.last {
		if err := c.AwaitDurable(ctx, last); err != nil {
			return nil, fmt.Errorf("%w: upload fragment %d of chain %d: %v", api.ErrUnavailable, last, uint64(c.Epoch), err)
		}
		byEpoch[uint64(c.Epoch)] = last
	}
	return byEpoch, nil
}

// Cancel ends a pause if it still lasts.
func (p *Pauser) Cancel(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resumeLocked(id)
}

// resumeLocked returns the pause that it has ended, or nil.
func (p *Pauser) resumeLocked(id uint64) *pause {
	current := p.current.Load()
	if current == nil || current.id != id {
		return nil
	}
	current.expiry.Stop()
	p.current.Store(nil)
	for _, c := range p.chains() {
		c.Writer.Wake()
	}
	return current
}

// chains includes those that accept no more batches, because they may still acknowledge some.
func (p *Pauser) chains() []*Chain {
	p.set.mu.RLock()
	defer p.set.mu.RUnlock()
	return slices.Collect(maps.Values(p.set.chains))
}
