package router

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// queueBytesMax bounds the queued batches of all logs together. Beyond it, put waits.
	queueBytesMax = 32 << 20
	// queueReserve is the part of it that is kept for logs with few batches.
	queueReserve = queueBytesMax / inflight.ReserveShare
	// queueCost is what a batch counts for at least, so that small ones are
	// bounded, too: to 8,192, and so are the goroutines.
	queueCost = 4 << 10
)

// queues hold the batches that wait for a hand-over, for the choice of a writer or for the
// leader. Each log has its own, so that it delays no other log on the same stream.
type queues struct {
	budget *inflight.Budget // queueBytesMax; its holders are logs
	count  atomic.Int64     // of logs; 0 spares the others the lock
	wg     sync.WaitGroup

	mu  sync.Mutex
	all map[fragment.LogID]*queue // guarded by mu
}

// queue is the waiting batches of one log. One goroutine runs them in order.
type queue struct{ tasks []func() }

func (l *queues) init() {
	l.budget = inflight.NewBudget(queueBytesMax-queueReserve, queueReserve)
	l.all = make(map[fragment.LogID]*queue)
}

// has reports whether a log has queued batches. Later ones must then be queued too.
func (l *queues) has(log fragment.LogID) bool {
	if l.count.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[log] != nil
}

// put queues the work for a batch behind the others of its log. It waits for
// the byte budget as long as ctx lasts.
func (l *queues) put(ctx context.Context, log fragment.LogID, bytes int, do func()) error {
	cost := max(bytes, queueCost)
	if err := l.budget.Acquire(ctx, nil, uint64(log), cost); err != nil {
		return fmt.Errorf("%w: the queue for logs in handover is full (%d MiB): %w", api.ErrUnavailable, queueBytesMax>>20, err)
	}
	task := func() {
		defer l.budget.Free(uint64(log), cost)
		do()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.all[log]; x != nil {
		x.tasks = append(x.tasks, task)
		return nil
	}
	x := &queue{tasks: []func(){task}}
	l.all[log] = x
	l.count.Add(1)
	l.wg.Go(func() { l.run(log, x, task) })
	return nil
}

// run does what waits, until nothing does.
func (l *queues) run(log fragment.LogID, x *queue, do func()) {
	for do != nil {
		do()
		do = l.next(log, x)
	}
}

// next takes what was done off the queue of a log, and returns what is next; nil:
// nothing is, and there is no queue any more.
func (l *queues) next(log fragment.LogID, x *queue) func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	x.tasks[0] = nil
	if x.tasks = x.tasks[1:]; len(x.tasks) > 0 {
		return x.tasks[0]
	}
	delete(l.all, log)
	l.count.Add(-1)
	return nil
}

// wait waits until nothing waits any more.
func (l *queues) wait() { l.wg.Wait() }
