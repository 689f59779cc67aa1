package link

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Transfer is one attempt of a create or a read. A nil Transfer belongs to a nil Limit.
type Transfer struct {
	l            *Limit
	sample       sample
	repeat       bool
	ahead        int64 // Limit.ended once the transfers that were in flight before this one have ended
	moved        atomic.Int64
	movedBefore  int64         // Limit.moved at its start
	movingBefore int64         // Limit.movingFor at its start
	patience     time.Duration // after which it is overdue

	// Guarded by Limit.mu:
	held       int64 // its bytes that count against the limit
	ended      bool
	overloaded bool        // it was still moving its bytes after overloadLatency
	overdue    *time.Timer // nil for a small transfer
}

// Request describes a transfer that is to begin.
type Request struct {
	Bytes      int64 // about so many
	Background bool  // no client waits for it
	Repeat     bool  // an earlier attempt has failed
	Divisible  bool  // its caller can make smaller transfers instead

	// Flow is an id from [Limit.NewFlow]. The transfers of one flow are admitted in order, and together get the share
	// that a single one would. 0: the transfer has a flow of its own.
	Flow uint64

	weight int64 // what it counts against the limit
}

// ErrDivide is returned for a divisible transfer if the link has turned out to be too slow for it while it waited.
var ErrDivide = errors.New("the transfer is too large for the link")

// Divides reports whether so many bytes should go in several transfers. One would fill a slow link's queue, and a
// small transfer would wait for all of it.
func (l *Limit) Divides(bytes int64) bool {
	return l != nil && l.measured.Load() && bytes > 2*l.piece.Load()
}

// Begin waits until a transfer may start. End must follow, unless it returns ctx's cause or [ErrDivide].
func (l *Limit) Begin(ctx context.Context, r Request) (*Transfer, error) {
	if l == nil {
		return nil, nil
	}
	bytes := r.Bytes
	small := bytes <= SmallBytes
	r.weight = bytes
	var err error
	switch {
	case small:
	case r.Background:
		r.weight = l.backgroundWeight(bytes)
		err = l.admitAfterRest(ctx, r)
	default:
		err = l.admit(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	if err := l.pause.wait(ctx); err != nil {
		if !small {
			l.queue.Release(r.weight)
		}
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &Transfer{l: l, repeat: r.Repeat, sample: l.estimate.begin(time.Now(), bytes)}
	t.sample.yields = r.Background && l.estimate.oversized(bytes)
	t.ahead = l.ended + l.estimate.inFlight - bytes
	t.movedBefore = l.moved.Load()
	t.movingBefore = l.movingFor.Load()
	t.patience = max(overdueMin, 4*l.estimate.target)
	if !small {
		t.held = r.weight
		t.overdue = time.AfterFunc(t.patience, t.releaseUnlessQueued)
	}
	l.publishLocked()
	return t, nil
}

func (l *Limit) admit(ctx context.Context, r Request) error {
	if l.queue.TryAcquire(r.weight) {
		return nil
	}
	start := time.Now()
	err := l.queue.Acquire(ctx, l.flowOf(r), r.weight)
	l.metrics.WaitSeconds.Add(time.Since(start).Seconds())
	if err == nil && r.Divisible && l.Divides(r.Bytes) {
		l.queue.Release(r.weight)
		return ErrDivide
	}
	return err
}

// Moved records progress. It may be called concurrently.
func (t *Transfer) Moved(bytes int) {
	if t == nil {
		return
	}
	t.l.moved.Add(int64(bytes))
	moved := t.moved.Add(int64(bytes))
	if moved > SmallBytes {
		t.l.noteMovement()
	}
	if !t.repeat && moved <= t.sample.expected { // bytes beyond that are a hedge's
		t.l.advanced.Add(int64(bytes))
		t.noteOverload()
	}
	if t.l.uploads {
		t.l.noteSent(bytes)
	}
}

func (t *Transfer) linkProgress() progress {
	return progress{
		moved:  t.l.moved.Load() - t.movedBefore,
		moving: time.Duration(t.l.movingFor.Load() - t.movingBefore),
	}
}

// noteOverload finds a very slow link without waiting for its transfers to end, which can take a minute.
// One transfer alone may have a bad connection.
func (t *Transfer) noteOverload() {
	l := t.l
	p := t.linkProgress()
	if p.moving <= overloadLatency || t.moved.Load() <= SmallBytes {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.overloaded && !t.ended {
		t.overloaded = true
		l.overloadedBytes += t.sample.expected
	}
	e := &l.estimate
	several := l.overloadedBytes > t.sample.expected
	mostOfLoad := l.overloadedBytes >= max(loadMin, e.inFlight/2)
	rate := rateOf(p.moved, time.Since(t.sample.began))
	if several && mostOfLoad && rate < trialRateMin && !e.limited() {
		e.foundBottleneck(time.Now(), rate)
		l.publishLocked()
	}
}

func (l *Limit) noteSent(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.estimate.sent.add(time.Now(), int64(bytes)) {
		l.publishOwnLocked()
	}
}

func (l *Limit) noteMovement() {
	now := int64(time.Since(l.created))
	gap := now - l.movedAt.Swap(now)
	l.movingFor.Add(min(gap, int64(movingGapMax)))
}

// Queued reports whether the link explains why the transfer has not ended, so that a second request would only add
// to the queue. Either the link's rate is known to need longer, or the link has moved bytes within the given time
// and has not yet carried this transfer's share of them.
func (t *Transfer) Queued(within time.Duration) bool {
	if t == nil {
		return false
	}
	if time.Now().Before(t.sample.carried) {
		return true
	}
	l := t.l
	movedAt := time.Duration(l.movedAt.Load())
	if movedAt == 0 || time.Since(l.created)-movedAt > within {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended < t.ahead+max(t.sample.expected, t.moved.Load())
}

// Crawls reports whether the transfer has had the link almost to itself, and has taken far longer than the limit
// expects. Either the link has become slow or its connection is bad, and only another request can tell.
func (t *Transfer) Crawls() bool {
	if t == nil || time.Since(t.sample.began) < t.patience {
		return false
	}
	return t.moved.Load() >= t.linkProgress().moved*3/4
}

// Sent records that the transfer's request is sent only now, after a wait for something else.
func (t *Transfer) Sent() {
	if t != nil {
		t.l.mu.Lock()
		defer t.l.mu.Unlock()
		t.sample.began = time.Now()
		t.l.estimate.advance(t.sample.began)
		t.sample.byteSeconds = t.l.estimate.byteSeconds
		t.movedBefore = t.l.moved.Load()
		t.movingBefore = t.l.movingFor.Load()
	}
}

func (t *Transfer) releaseUnlessQueued() {
	queued := t.Queued(overdueMin)
	t.l.mu.Lock()
	defer t.l.mu.Unlock()
	if queued && !t.Crawls() && t.held > 0 {
		t.overdue.Reset(overdueMin)
		return
	}
	t.releaseLocked()
}

func (t *Transfer) releaseLocked() {
	if t.held > 0 {
		t.overdue.Stop()
		t.l.queue.Release(t.held)
		t.held = 0
	}
}

// End ends a transfer that has delivered so many bytes; 0 if it failed.
func (t *Transfer) End(delivered int64) {
	if t == nil {
		return
	}
	l := t.l
	if delivered > SmallBytes {
		l.noteMovement()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended += t.sample.expected
	t.ended = true
	if t.overloaded {
		l.overloadedBytes -= t.sample.expected
	}
	if t.sample.yields && delivered > 0 {
		l.restUntil = time.Now().Add(time.Since(t.sample.began))
	}
	fullBefore := l.estimate.fullTime
	l.estimate.end(time.Now(), t.sample, delivered, t.linkProgress())
	if full := l.estimate.fullTime - fullBefore; full > 0 {
		l.metrics.FullSeconds.Add(full.Seconds())
	}
	l.publishLocked()
	t.releaseLocked()
}
