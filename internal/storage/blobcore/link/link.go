// Package link keeps the bytes that a node has in flight to or from its bucket near what the link carries. More would
// only wait in the network's queues, where a small request cannot pass them. They wait here instead, in a fair queue.
//
// [Limit] admits the transfers of one direction, and [estimate] decides how many bytes that is.
package link

import (
	"context"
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
)

// Link has the limits of both directions. They are nil for a store that is on this machine.
type Link struct{ Up, Down *Limit }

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

	bytes   atomic.Int64 // a copy of the queue's limit
	piece   atomic.Int64
	moved   atomic.Int64
	movedAt atomic.Int64 // since created; only transfers that are not small count

	mu       sync.Mutex
	estimate estimate
	ended    int64 // the expected bytes of all transfers that have ended
}

// NewLimit returns the limit of a link about which nothing is known.
func NewLimit(m Metrics) *Limit {
	l := &Limit{queue: fairqueue.New(0), metrics: m, created: time.Now(), estimate: newEstimate()}
	l.publishLocked()
	return l
}

// Bytes returns how many bytes may be in flight.
func (l *Limit) Bytes() int64 {
	if l == nil {
		return limitMax
	}
	return l.bytes.Load()
}

// PieceBytes returns the size that suits one transfer. A larger one is admitted too, but delays the others for longer.
func (l *Limit) PieceBytes() int64 {
	if l == nil {
		return limitMax
	}
	return l.piece.Load()
}

// State is what is known of one direction.
type State struct {
	InFlight, Waiting int64   // bytes
	Moved             int64   // bytes so far, as drivers have reported them: see storecall.WithProgress
	Rate              float64 // bytes a second that were delivered in the last round of transfers; 0: there was none
	Measured          bool    // transfers have been slow enough for the limit to be measured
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
		InFlight: e.inFlight, Waiting: waiting, Moved: l.moved.Load(), Rate: e.rate,
		Measured: e.probes > 0,
		Full:     e.full(time.Now()),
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
	l      *Limit
	sample sample
	ahead  int64 // Limit.ended once the transfers that were in flight before this one have ended
	moved  atomic.Int64

	// Guarded by Limit.mu:
	held    int64       // its bytes that count against the limit
	overdue *time.Timer // nil for a small transfer
}

// Begin waits until a transfer of about so many bytes may start. End must follow, unless it returns ctx's cause.
func (l *Limit) Begin(ctx context.Context, bytes int64, background bool) (*Transfer, error) {
	if l == nil {
		return nil, nil
	}
	small := bytes <= SmallBytes
	if !small {
		if err := l.admit(ctx, bytes, background); err != nil {
			return nil, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &Transfer{l: l, sample: l.estimate.begin(time.Now(), bytes)}
	t.ahead = l.ended + l.estimate.inFlight - bytes
	if !small {
		t.held = bytes
		t.overdue = time.AfterFunc(max(overdueMin, 4*l.estimate.target), t.releaseUnlessQueued)
	}
	l.publishLocked()
	return t, nil
}

// Await waits until a transfer of so many bytes could start, for a caller that then chooses the size of its transfers.
// Its error is ctx's cause.
func (l *Limit) Await(ctx context.Context, bytes int64, background bool) error {
	if l == nil || bytes <= SmallBytes {
		return nil
	}
	if err := l.admit(ctx, bytes, background); err != nil {
		return err
	}
	l.queue.Release(bytes)
	return nil
}

func (l *Limit) admit(ctx context.Context, bytes int64, background bool) error {
	if l.queue.TryAcquire(bytes) {
		return nil
	}
	start := time.Now()
	err := l.queue.Acquire(ctx, l.flowOf(ctx, background), bytes)
	l.metrics.WaitSeconds.Add(time.Since(start).Seconds())
	return err
}

// Moved records progress. It may be called concurrently.
func (t *Transfer) Moved(bytes int) {
	if t == nil {
		return
	}
	t.l.moved.Add(int64(bytes))
	if t.moved.Add(int64(bytes)) > SmallBytes {
		t.l.noteMovement()
	}
}

func (l *Limit) noteMovement() { l.movedAt.Store(int64(time.Since(l.created))) }

// Queued reports whether the link explains why the transfer has not ended: the link has moved bytes within the given
// time, and has not yet carried this transfer's share of them. A second request would then only add to the queue.
func (t *Transfer) Queued(within time.Duration) bool {
	if t == nil {
		return false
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

func (t *Transfer) releaseUnlessQueued() {
	queued := t.Queued(overdueMin)
	t.l.mu.Lock()
	defer t.l.mu.Unlock()
	if queued && t.held > 0 {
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
	l.estimate.end(time.Now(), t.sample, delivered)
	if full := l.estimate.fullTime - fullBefore; full > 0 {
		l.metrics.FullSeconds.Add(full.Seconds())
	}
	l.publishLocked()
	t.releaseLocked()
}

func (l *Limit) publishLocked() {
	e := &l.estimate
	l.piece.Store(e.piece())
	l.metrics.Rate.Set(e.rate)
	allowed := e.allowed()
	if l.bytes.Swap(allowed) != allowed {
		l.queue.SetLimit(allowed)
		l.metrics.Limit.Set(float64(e.limit))
	}
}
