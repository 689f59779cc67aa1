package importing

import (
	"context"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	// BytesDefault is enough to fill a node's window of fragments.
	BytesDefault = 64 << 20
	// batchCostMin is what a small batch counts for, which bounds the number of batches in flight.
	batchCostMin = 1 << 10
)

// Sender keeps the batches of many logs in flight, within one bound on their memory. Safe for concurrent use.
type Sender struct {
	service Service
	budget  *semaphore.Weighted
	bytes   atomic.Int64 // of the batches that wait for their turn to be sent

	ctx     context.Context // of the sending goroutines
	cancel  context.CancelFunc
	mu      sync.Mutex // orders the start of a goroutine with Close
	sending sync.WaitGroup
}

// NewSender returns a Sender whose unacknowledged batches take at most so many bytes, or the largest batch.
// The caller must close it.
func NewSender(s Service, bytes int64) *Sender {
	ctx, cancel := context.WithCancel(context.Background())
	return &Sender{service: s, budget: semaphore.NewWeighted(max(bytes, fragment.ImportBytesMax)), ctx: ctx, cancel: cancel}
}

// Close stops sending, and fails all Writers with api.ErrClosed. Batches that are in flight may still be stored.
func (s *Sender) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.sending.Wait()
}

// start runs f in a goroutine that Close waits for. It reports false if the Sender is closed.
func (s *Sender) start(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.sending.Go(f)
	return true
}

// Open is Service.Open, and returns the Writer of the new importer. It waits through a take-over.
func (s *Sender) Open(ctx context.Context, log fragment.LogID) (*Writer, error) {
	var o Opened
	err := retries.Import.Call(ctx, func() (err error) {
		o, err = s.service.Open(ctx, log)
		return err
	})
	if err != nil {
		return nil, err
	}
	w := &Writer{next: o.Tail, sent: o.Tail, time: o.Time}
	w.pipeline = pipeline{sender: s, log: log, importer: o.Importer, acknowledged: o.Tail, changed: make(chan struct{})}
	return w, nil
}

// pending is a batch that is not acknowledged yet.
type pending struct {
	batch fragment.Batch
	stamp fragment.Stamp // as ForImport made it; a node in this process overwrites the batch's
	to    fragment.LSN
	cost  int64
	tried bool  // the service has had the bytes, and may still read them
	err   error // of its last try

	mayBeStored bool // a try has ended with an unknown outcome
}

// pipeline sends the batches of one log in order. After an error it waits for all answers, and then sends the
// unacknowledged batches again. It has a goroutine only while it has batches.
type pipeline struct {
	sender   *Sender
	log      fragment.LogID
	importer uint64

	mu           sync.Mutex
	queue        []*pending // by LSN
	inFlight     int
	broken       bool // a batch in the queue has an error
	running      bool
	acknowledged fragment.LSN
	err          error         // final
	changed      chan struct{} // closed and replaced when any of the above changes
}

func (p *pipeline) wakeLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// put queues a stamped batch, once the Sender's budget has room.
func (p *pipeline) put(ctx context.Context, source fragment.Batch) error {
	cost := int64(min(max(source.Len(), batchCostMin), fragment.ImportBytesMax))
	if err := p.sender.budget.Acquire(ctx, cost); err != nil {
		return context.Cause(ctx)
	}
	b, err := source.ForImport(p.log, p.importer)
	if err != nil {
		p.sender.budget.Release(cost)
		return fmt.Errorf("import LSNs [%d, %d): %w", source.From(), source.To(), err)
	}
	stamp := fragment.Stamp{Log: p.log, Epoch: b.Epoch(), From: b.From(), Time: b.Time()}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil && !p.running {
		p.running = p.sender.start(p.run)
		if !p.running {
			p.err = api.ErrClosed
		}
	}
	if p.err != nil {
		p.sender.budget.Release(cost)
		return p.err
	}
	p.sender.bytes.Add(int64(b.Len()))
	p.queue = append(p.queue, &pending{batch: b, stamp: stamp, to: b.To(), cost: cost})
	p.wakeLocked()
	return nil
}

// run sends until the queue is empty or the pipeline has failed.
func (p *pipeline) run() {
	var sent fragment.LSN // the end of the last batch that was sent since the last error
	var stall stall
	for {
		p.mu.Lock()
		if p.sender.ctx.Err() != nil && p.err == nil {
			p.failLocked(api.ErrClosed)
		}
		if len(p.queue) == 0 {
			p.running = false
			p.mu.Unlock()
			return
		}
		if p.broken && p.inFlight == 0 {
			pause := p.restartLocked(&stall)
			p.mu.Unlock()
			sent = 0
			_ = retry.Sleep(p.sender.ctx, pause) // the next round sees that the Sender is closed
			continue
		}
		next, changed := p.takeLocked(sent), p.changed
		p.mu.Unlock()
		if next != nil {
			sent = next.to
			p.send(next)
			continue
		}
		select {
		case <-changed:
		case <-p.sender.ctx.Done():
		}
	}
}

// stall counts the errors since a log last made progress.
type stall struct {
	at    fragment.LSN
	since time.Time
	tries int
}

// restartLocked decides by the error of the first unacknowledged batch, of which the later errors are consequences.
// It returns the pause before the queue is sent again.
func (p *pipeline) restartLocked(s *stall) time.Duration {
	if s.at != p.acknowledged {
		*s = stall{at: p.acknowledged, since: time.Now()}
	}
	p.broken = false
	first := p.queue[0]
	err := first.err
	if err != nil && (!retries.Import.Retries(err) || retries.Import.GivesUp(s.tries, s.since)) {
		if first.mayBeStored {
			err = retries.Unknown(err)
		}
		p.failLocked(fmt.Errorf("import LSNs [%d, %d): %w", first.stamp.From, first.to, err))
		return 0
	}
	for _, b := range p.queue {
		b.err = nil
	}
	s.tries++
	return retries.Import.Pause(s.tries - 1)
}

// takeLocked returns the first batch from an LSN on, and counts it as in flight; nil if none may be sent now.
func (p *pipeline) takeLocked(from fragment.LSN) *pending {
	i := sort.Search(len(p.queue), func(i int) bool { return p.queue[i].to > from })
	if p.broken || i == len(p.queue) {
		return nil
	}
	p.inFlight++
	return p.queue[i]
}

func (p *pipeline) send(b *pending) {
	r := api.AppendRequest{Log: p.log, Batch: b.batch}
	if b.tried {
		r.Batch = b.batch.CopyFor(p.log, p.log)
		r.Batch.Stamp(b.stamp)
	} else {
		r.ReadyBytes = int(p.sender.bytes.Add(-int64(b.batch.Len()))) + b.batch.Len()
	}
	b.tried = true
	if err := p.sender.service.Append(p.sender.ctx, r, func(_ api.Ack, err error) { p.answer(b, err) }); err != nil {
		p.answer(b, err)
	}
}

// answer takes the outcome of a try. An acknowledgement covers all earlier batches too.
func (p *pipeline) answer(b *pending, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.wakeLocked()
	p.inFlight--
	if err != nil {
		b.err = err
		b.mayBeStored = b.mayBeStored || retries.Import.LeavesUnknown(err)
		p.broken = p.broken || b.to > p.acknowledged
		return
	}
	p.acknowledged = max(p.acknowledged, b.to)
	for len(p.queue) > 0 && p.queue[0].to <= p.acknowledged {
		p.dropFirstLocked()
	}
}

func (p *pipeline) dropFirstLocked() {
	p.sender.budget.Release(p.queue[0].cost)
	p.queue[0] = nil
	p.queue = p.queue[1:]
}

// failLocked ends the pipeline. Only its goroutine calls it.
func (p *pipeline) failLocked(err error) {
	p.err = err
	for len(p.queue) > 0 {
		if first := p.queue[0]; !first.tried {
			p.sender.bytes.Add(-int64(first.batch.Len()))
		}
		p.dropFirstLocked()
	}
	p.wakeLocked()
}

// state returns the end of the acknowledged batches, a channel that is closed when that may have changed, and the final error.
func (p *pipeline) state() (fragment.LSN, <-chan struct{}, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acknowledged, p.changed, p.err
}
