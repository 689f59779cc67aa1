// Package link keeps the bytes that a node has in flight to or from its bucket near what the link carries. More would
// only wait in the network's queues, where a small request cannot pass them. They wait here instead, in a fair queue.
// A link that has shown no bottleneck is left alone, however slow the store is.
//
// [Limit] admits the transfers of one direction, and [estimate] decides how many bytes that is.
package link

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/admission/fairqueue"
)

const (
	// SmallBytes is the size up to which a transfer never waits. That covers seals, metadata and checks.
	SmallBytes = 32 << 10
	// backgroundYield leaves background work a sixteenth of a link that clients could fill.
	backgroundYield = 15
	// overdueMin is the least time after which a transfer that is not queued no longer counts against the limit. It
	// may hang, and must not keep others from the link.
	overdueMin = 2 * time.Second
	// movingGapMax is for how long after the last progress a link counts as moving bytes.
	movingGapMax = 100 * time.Millisecond
)

// Link has the limits of both directions. They are nil for a store that is on this machine.
type Link struct{ Up, Down *Limit }

// Holder is embedded by a store that has a link. It adds no exported method.
type Holder struct{ link Link }

// Hold returns a holder of l.
func Hold(l Link) Holder { return Holder{l} }

func (h Holder) heldLink() Link { return h.link }

// Of returns the link of a bucket, or of a type that embeds one. Any other store has none.
func Of(store any) Link {
	if h, ok := store.(interface{ heldLink() Link }); ok {
		return h.heldLink()
	}
	return Link{}
}

// Metrics are those of one direction.
type Metrics struct {
	Limit, Rate              prometheus.Gauge
	FullSeconds, WaitSeconds prometheus.Counter
}

// Limit admits the transfers of one direction. A nil Limit admits all. Safe for concurrent use.
type Limit struct {
	queue   *fairqueue.Queue
	metrics Metrics
	created time.Time
	flows   atomic.Uint64
	uploads bool

	bytes     atomic.Int64 // what the estimate allows
	perSecond atomic.Int64 // the rate that the limit allows
	piece     atomic.Int64
	measured  atomic.Bool // a probe has begun, and the limit still applies
	moved     atomic.Int64
	advanced  atomic.Int64
	movedAt   atomic.Int64 // since created; only transfers that are not small count
	movingFor atomic.Int64 // the total time in which those have moved bytes

	other *Limit // the opposite direction
	pause *pause

	mu         *sync.Mutex // shared with other
	estimate   estimate
	ended      int64       // the expected bytes of all transfers that have ended
	admitted   int64       // a copy of the queue's limit
	trialTimer *time.Timer // nil unless a trial runs
	followers  map[*func(int64)]bool
}

// New returns a link about which nothing is known.
func New(up, down Metrics) Link {
	mu, paused := new(sync.Mutex), new(pause)
	newLimit := func(m Metrics) *Limit {
		return &Limit{
			queue: fairqueue.New(0), metrics: m, created: time.Now(), pause: paused, mu: mu,
			estimate: estimate{control: newControl()}, followers: make(map[*func(int64)]bool),
		}
	}
	l := Link{Up: newLimit(up), Down: newLimit(down)}
	l.Up.uploads = true
	l.Up.pair(l.Down)
	l.Down.pair(l.Up)
	l.Up.publishLocked()
	return l
}

func (l *Limit) pair(other *Limit) {
	l.other = other
	l.estimate.other = &other.estimate
}

// Bytes returns how many bytes may be in flight.
func (l *Limit) Bytes() int64 {
	if l == nil {
		return limitMax
	}
	return l.bytes.Load()
}

// Follow calls set with [Limit.Bytes], at once and after each change, until ctx ends. set must not block or call l.
func (l *Limit) Follow(ctx context.Context, set func(bytes int64)) {
	if l == nil {
		set(limitMax)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	set(l.Bytes())
	l.followers[&set] = true
	context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.followers, &set)
	})
}

// PieceBytes returns the size that suits one transfer. A larger one is admitted too, but delays the others for longer.
func (l *Limit) PieceBytes() int64 {
	if l == nil {
		return limitMax
	}
	return l.piece.Load()
}

// BytesIn returns about how many bytes the link carries in so much time.
func (l *Limit) BytesIn(d time.Duration) int64 {
	if l == nil {
		return limitMax
	}
	return int64(min(float64(l.perSecond.Load())*d.Seconds(), limitMax))
}

// State is what is known of one direction.
type State struct {
	InFlight, Waiting int64   // bytes
	Moved             int64   // bytes so far, as drivers have reported them: see storecall.WithProgress
	Advanced          int64   // the part of Moved that was not sent before
	JustSent          int64   // the part of Moved that uploads have sent in the last second
	Rate              float64 // bytes a second that were delivered in the last round of transfers; 0: there was none
	Full              bool    // more bytes in flight would only take longer
}

// FullRate returns the bytes a second of a full link, and 0 for any other.
func (s State) FullRate() uint64 {
	if !s.Full {
		return 0
	}
	return uint64(s.Rate)
}

// State returns the zero value for a nil Limit.
func (l *Limit) State() State {
	if l == nil {
		return State{}
	}
	_, waiting := l.queue.Usage()
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &l.estimate
	return State{
		InFlight: e.inFlight, Waiting: waiting, Moved: l.moved.Load(), Advanced: l.advanced.Load(), Rate: e.rate,
		Full: e.full(time.Now()), JustSent: e.sent.lastSecond(time.Now()),
	}
}

type flowKey struct{}

// NewFlow returns an id for [WithFlow].
func (l *Limit) NewFlow() uint64 {
	if l == nil {
		return 0
	}
	return l.flows.Add(1)
}

// WithFlow returns a context whose transfers are admitted in order, and together get the share that a single one
// would. If ctx has a flow, it keeps that.
func WithFlow(ctx context.Context, id uint64) context.Context {
	if id == 0 || ctx.Value(flowKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, flowKey{}, id)
}

func (l *Limit) flowOf(ctx context.Context, background bool) fairqueue.Flow {
	id, ok := ctx.Value(flowKey{}).(uint64)
	if !ok {
		id = l.NewFlow()
	}
	if background {
		return fairqueue.Flow{Tenant: "background", ID: id, Yield: backgroundYield}
	}
	return fairqueue.Flow{ID: id}
}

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
	held    int64       // its bytes that count against the limit
	overdue *time.Timer // nil for a small transfer
}

// Request describes a transfer that is to begin.
type Request struct {
	Bytes      int64 // about so many
	Background bool  // no client waits for it
	Repeat     bool  // an earlier attempt has failed
	Divisible  bool  // its caller can make smaller transfers instead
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
	if !small {
		if err := l.admit(ctx, r); err != nil {
			return nil, err
		}
	}
	if err := l.pause.wait(ctx); err != nil {
		if !small {
			l.queue.Release(bytes)
		}
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &Transfer{l: l, repeat: r.Repeat, sample: l.estimate.begin(time.Now(), bytes)}
	t.ahead = l.ended + l.estimate.inFlight - bytes
	t.movedBefore = l.moved.Load()
	t.movingBefore = l.movingFor.Load()
	t.patience = max(overdueMin, 4*l.estimate.target)
	if !small {
		t.held = bytes
		t.overdue = time.AfterFunc(t.patience, t.releaseUnlessQueued)
	}
	l.publishLocked()
	return t, nil
}

func (l *Limit) admit(ctx context.Context, r Request) error {
	if l.queue.TryAcquire(r.Bytes) {
		return nil
	}
	start := time.Now()
	err := l.queue.Acquire(ctx, l.flowOf(ctx, r.Background), r.Bytes)
	l.metrics.WaitSeconds.Add(time.Since(start).Seconds())
	if err == nil && r.Divisible && l.Divides(r.Bytes) {
		l.queue.Release(r.Bytes)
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
	}
	if t.l.uploads {
		t.l.noteSent(bytes)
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
	all := t.l.moved.Load() - t.movedBefore
	return t.moved.Load() >= all*3/4
}

// Sent records that the transfer's request is sent only now, after a wait for something else.
func (t *Transfer) Sent() {
	if t != nil {
		t.l.mu.Lock()
		defer t.l.mu.Unlock()
		t.sample.began = time.Now()
		t.l.estimate.advance(t.sample.began)
		t.sample.byteSeconds = t.l.estimate.byteSeconds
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
	fullBefore := l.estimate.fullTime
	moving := time.Duration(l.movingFor.Load() - t.movingBefore)
	l.estimate.end(time.Now(), t.sample, delivered, moving)
	if full := l.estimate.fullTime - fullBefore; full > 0 {
		l.metrics.FullSeconds.Add(full.Seconds())
	}
	l.publishLocked()
	t.releaseLocked()
}

// publishLocked updates both directions, because a probe or trial of one holds back the other.
func (l *Limit) publishLocked() {
	l.publishOwnLocked()
	l.other.publishOwnLocked()
}

func (l *Limit) publishOwnLocked() {
	e := &l.estimate
	l.piece.Store(e.piece())
	l.perSecond.Store(int64(float64(e.limit) / e.target.Seconds()))
	if e.probe != nil || !e.limited() {
		l.measured.Store(e.limited())
	}
	l.metrics.Rate.Set(e.rate)
	l.metrics.Limit.Set(float64(e.limit))
	if allowed := e.allowed(); l.bytes.Swap(allowed) != allowed {
		for set := range l.followers {
			(*set)(allowed)
		}
	}
	if admitted := e.admitted(); admitted != l.admitted {
		l.admitted = admitted
		l.queue.SetLimit(admitted)
	}
	l.scheduleTrialEndLocked()
}

// scheduleTrialEndLocked ends a trial at its deadline, so that nothing waits for its slow transfers.
func (l *Limit) scheduleTrialEndLocked() {
	if l.trialTimer != nil {
		l.trialTimer.Stop()
		l.trialTimer = nil
	}
	d := &l.estimate.detector
	if d.trial == nil {
		return
	}
	l.trialTimer = time.AfterFunc(time.Until(d.trial.deadline), func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if now := time.Now(); d.trial != nil && !now.Before(d.trial.deadline) {
			d.endTrial(now, false)
			l.publishLocked()
		}
	})
}
