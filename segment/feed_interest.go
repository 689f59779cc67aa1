package segment

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// subscribePause is the least time between two subscriptions, so that many readers that start together share one.
const subscribePause = 50 * time.Millisecond

var subscribeBackoff = retry.Backoff{Min: subscribePause, Max: 5 * time.Second}

// FeedSubscriber calls [FeedRegistry.Set] at the node that writes a chain, named by its identity.
type FeedSubscriber interface {
	Subscribe(ctx context.Context, node string, epoch fragment.Epoch, logs []uint64) error
}

// FeedInterest has the logs of one chain at whose tails this node's readers wait, or have waited lately. It holds at most
// feedLogsMax; the readers of further logs use the bucket. Safe for concurrent use.
type FeedInterest struct {
	changed chan struct{} // signals that logs has other keys

	mu   sync.Mutex
	logs map[fragment.LogID]*tailWaiters
}

type tailWaiters struct {
	count  int
	recent bool // one has left since the last call of Expire
}

// NewFeedInterest returns a FeedInterest without logs.
func NewFeedInterest() *FeedInterest {
	return &FeedInterest{changed: make(chan struct{}, 1), logs: make(map[fragment.LogID]*tailWaiters)}
}

// Wait counts a reader that waits at a log's tail. The caller must call done once, when it stops.
func (x *FeedInterest) Wait(log fragment.LogID) (done func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	w := x.logs[log]
	if w == nil {
		if len(x.logs) >= feedLogsMax {
			return func() {}
		}
		w = &tailWaiters{}
		x.logs[log] = w
		x.signal()
	}
	w.count++
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		w.count--
		w.recent = true
	}
}

// Expire drops the logs for which no reader has waited since the last call.
func (x *FeedInterest) Expire() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for log, w := range x.logs {
		if w.count == 0 && !w.recent {
			delete(x.logs, log)
			x.signal()
		}
		w.recent = false
	}
}

func (x *FeedInterest) signal() {
	select {
	case x.changed <- struct{}{}:
	default:
	}
}

// take returns the logs, and consumes the signal of their changes so far.
func (x *FeedInterest) take() []uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	select {
	case <-x.changed:
	default:
	}
	ids := make([]uint64, 0, len(x.logs))
	for log := range x.logs {
		ids = append(ids, uint64(log))
	}
	return ids
}

// Send keeps the subscription of one open feed up to date, until ctx ends. Calls must not overlap.
func (x *FeedInterest) Send(ctx context.Context, to FeedSubscriber, node string, epoch fragment.Epoch, logger *slog.Logger) {
	ids := x.take()
	if len(ids) == 0 && x.awaitChange(ctx) { // a new feed has no logs either
		ids = x.take()
	}
	for failures := 0; ctx.Err() == nil; ids = x.take() {
		err := to.Subscribe(ctx, node, epoch, ids)
		if err == nil {
			failures = 0
			if retry.Sleep(ctx, subscribePause) != nil || !x.awaitChange(ctx) {
				return
			}
			continue
		}
		logger.Debug("subscribe to the slices of a chain", "chain", epoch, "node", node, "err", err)
		if retry.Sleep(ctx, subscribeBackoff.Delay(failures)) != nil {
			return
		}
		failures++
	}
}

// awaitChange returns false if ctx ends first.
func (x *FeedInterest) awaitChange(ctx context.Context) bool {
	select {
	case <-x.changed:
		return true
	case <-ctx.Done():
		return false
	}
}
