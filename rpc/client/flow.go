package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// handedBytesMax bounds the accepted, unanswered batches of all writers together. It sustains 1.5 GB/s to a node
	// that answers after 40 ms.
	handedBytesMax = 64 << 20
	// pacedBytesMax replaces it with Config.CallerLimitsBytes. It is more than any default buffer of a node.
	pacedBytesMax = 1 << 30
	// handedBatchesMax bounds small batches: each counts for at least its share of the bytes.
	handedBatchesMax = 16 << 10
)

// routes tracks which node writes each log, and sends batches there. A batch never overtakes an earlier one of its log:
// while some are unanswered in one lane, those for another lane or node wait. It is safe for concurrent use.
type routes struct {
	pool   *pool
	limit  int              // bytes
	budget *inflight.Budget // of limit; its holders are logs

	mu       sync.Mutex // guards what follows
	known    map[fragment.LogID]route
	flows    map[fragment.LogID]*flow    // of the logs that have batches here
	journals map[fragment.LogID]struct{} // the logs that journals acknowledge
	watching bool                        // the watch goroutine is running
}

// flow tracks the accepted, unanswered batches of one log.
type flow struct {
	at        *appends
	load      int64     // of the unanswered batches
	batches   int       // unanswered in that lane; 0: the last answer is being delivered
	moved     time.Time // when the first batch was sent, or the last answer came
	held      []*batch  // later batches, waiting to go to another lane
	resendErr error     // a batch in that lane failed with this error, and will be sent again
}

func newRoutes(p *pool) *routes {
	limit := handedBytesMax
	if p.cfg.CallerLimitsBytes {
		limit = pacedBytesMax
	}
	return &routes{
		pool: p, limit: limit, budget: inflight.NewBudget(limit, limit/inflight.ReserveShare),
		known: make(map[fragment.LogID]route), flows: make(map[fragment.LogID]*flow),
		journals: make(map[fragment.LogID]struct{}),
	}
}

// costOf returns what a batch counts against the budget.
func (r *routes) costOf(b fragment.Batch) int { return max(b.Len(), r.limit/handedBatchesMax) }

// take accepts a batch, once the byte budget allows.
func (r *routes) take(ctx context.Context, b *batch) error {
	if b.Journal {
		r.noteDurability(b.Log, true)
	}
	if err := r.acquire(ctx, b); err != nil {
		return err
	}
	if r.pool.ctx.Err() != nil { // closing the client may be what freed the budget
		r.budget.Free(uint64(b.Log), b.cost)
		return api.ErrClosed
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.flows[b.Log]
	to := r.laneLocked(b.Log, f, b.load())
	if f != nil && (f.at != to || len(f.held) > 0 || f.batches == 0) {
		f.held = append(f.held, b)
		return nil
	}
	if !to.put(b) {
		r.budget.Free(uint64(b.Log), b.cost)
		return api.ErrClosed
	}
	if f == nil {
		f = &flow{at: to, moved: time.Now()}
		r.flows[b.Log] = f
		r.watchLocked()
	}
	f.batches++
	f.addLoadLocked(b.load())
	return nil
}

// acquire waits for the byte budget, until ctx ends or the client is closed.
func (r *routes) acquire(ctx context.Context, b *batch) error {
	err := r.budget.Acquire(ctx, r.pool.ctx.Done(), uint64(b.Log), b.cost)
	switch {
	case err == nil:
		return nil
	case ctx.Err() == nil:
		return api.ErrClosed
	}
	return fmt.Errorf("%w: the queue of unanswered batches is full (%d MiB): %w", api.ErrUnavailable, r.limit>>20, ctx.Err())
}

// targetLocked is the node that batches of a log go to.
func (r *routes) targetLocked(log fragment.LogID) *node {
	if n := r.writerLocked(log); n != nil {
		return n
	}
	return r.pool.fallback()
}

// answered delivers the outcome of a batch that was sent to n. After the flow's last batch, it sends the held ones.
func (r *routes) answered(n *node, b *batch, ack api.Ack, err error) {
	if elsewhere, ok := errors.AsType[*api.ElsewhereError](err); ok {
		r.follow(b.Log, n, elsewhere)
	}
	r.mu.Lock()
	f := r.flows[b.Log]
	f.moved = time.Now()
	if willResend(err) {
		f.resendErr = err
	}
	if err == nil {
		r.noteDurabilityLocked(b.Log, ack.Durability == api.DurabilityJournal)
	}
	f.batches--
	f.addLoadLocked(-b.load())
	last, behind := f.batches == 0, len(f.held)
	r.mu.Unlock()
	r.complete(b, ack, err)
	if last {
		r.sendHeld(b.Log, f, behind)
	}
}

// complete releases a batch's budget and calls its callback. The batch must not be used afterwards.
func (r *routes) complete(b *batch, ack api.Ack, err error) {
	r.budget.Free(uint64(b.Log), b.cost)
	b.done(ack, err)
}

// willResend reports whether the caller will append a batch again after this error.
func willResend(err error) bool {
	return errors.Is(err, api.ErrUncertain) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrMoved)
}

// sendHeld sends the held batches, now that no earlier batch is unanswered. If an earlier one will be sent again, the
// first behind held batches must not overtake it, so they fail too. Those held later are sent, because they may be the
// resent batches themselves.
func (r *routes) sendHeld(log fragment.LogID, f *flow, behind int) {
	r.mu.Lock()
	why := f.resendErr
	f.resendErr = nil
	if why != nil && behind > 0 {
		back := f.held[:behind]
		f.held = f.held[behind:]
		r.mu.Unlock()
		for _, b := range back {
			r.complete(b, api.Ack{}, r.behind(why))
		}
		r.mu.Lock()
	}
	f.moved = time.Now()
	held := f.held
	f.held = nil
	var load int64
	for _, b := range held {
		load += b.load()
	}
	if len(held) > 0 {
		f.at = r.laneLocked(log, nil, load)
	}
	for len(held) > 0 && f.at.put(held[0]) {
		f.batches++
		f.addLoadLocked(held[0].load())
		held = held[1:]
	}
	if f.batches == 0 {
		delete(r.flows, log)
	}
	r.mu.Unlock()
	for _, b := range held {
		r.complete(b, api.Ack{}, api.ErrClosed)
	}
}

// behind returns the error for a batch that was not sent because an earlier one failed with why.
func (r *routes) behind(why error) error {
	if r.pool.isClosed() {
		return api.ErrClosed
	}
	if _, ok := errors.AsType[*api.ElsewhereError](why); ok {
		return why
	}
	return fmt.Errorf("%w: not sent, since batches before it will come again: %v", api.ErrUnavailable, why)
}
