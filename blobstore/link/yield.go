package link

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// A small request never waits in the node, but on a full link it waits behind the bytes in the network. That adds up
// when a client waits for many such requests in a row. This file has the cases in which large transfers leave the
// link's queue empty for them.

// expediteMax bounds how long one call of [Link.Expedite] holds other transfers back. A longer task is not a matter of
// round trips.
const expediteMax = 3 * time.Second

// Expedite keeps the queue of a link with a bottleneck short, until done is called. It is for a rare task of many
// rounds of small requests, such as a seal. Each direction meanwhile carries one piece at a time.
func (l Link) Expedite() (done func()) {
	if l.Up == nil {
		return func() {}
	}
	l.addExpedited(1)
	end := sync.OnceFunc(func() { l.addExpedited(-1) })
	timer := time.AfterFunc(expediteMax, end)
	return func() {
		timer.Stop()
		end()
	}
}

func (l Link) addExpedited(n int) {
	l.Up.mu.Lock()
	defer l.Up.mu.Unlock()
	l.Up.estimate.expedited += n
	l.Down.estimate.expedited += n
	l.Up.publishLocked()
}

// admitAfterRest is admit for a background transfer. One that exceeds the limit, such as a pack, fills the link's queue
// by itself. After it, the next such transfer waits for as long as it took, so that a client's rounds meet only one.
func (l *Limit) admitAfterRest(ctx context.Context, r Request) error {
	for {
		if err := l.admit(ctx, r); err != nil {
			return err
		}
		l.mu.Lock()
		rest := time.Until(l.restUntil)
		oversized := l.estimate.oversized(r.Bytes)
		l.mu.Unlock()
		if rest <= 0 || !oversized {
			return nil
		}
		l.queue.Release(r.weight)
		if retry.Sleep(ctx, rest) != nil {
			return context.Cause(ctx)
		}
	}
}

// backgroundWeight returns what a background transfer counts against the limit. Until a probe has measured a direction,
// its limit is a guess in favour of clients. Background work then gets only what the known rate carries in the target.
func (l *Limit) backgroundWeight(bytes int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &l.estimate
	if !e.limited() || e.unloaded > 0 {
		return bytes
	}
	known := max(max(e.capacity, e.bestRate)*e.target.Seconds(), limitMin)
	share := min(float64(bytes)/known, 1)
	return max(bytes, int64(share*float64(e.limit)))
}

// oversized reports whether a transfer has more bytes than the whole direction should have in flight.
func (e *estimate) oversized(bytes int64) bool { return e.limited() && bytes > e.limit }
