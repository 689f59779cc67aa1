// Package link keeps the bytes that a node has in flight to or from its bucket near what the link carries. More would
// only wait in the network's queues, where a small request cannot pass them. They wait here instead, in a fair queue.
// A link that has shown no bottleneck is left alone, however slow the store is.
//
// [Limit] admits the transfers of one direction, and [estimate] decides how many bytes that is.
package link

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/limits/fairqueue"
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
	// parallelRateMin is the bytes a second below which one connection fills a link.
	parallelRateMin = 24 << 20
)

// Link has the limits of both directions. They are nil for a store that is on this machine.
type Link struct{ Up, Down *Limit }

// Of returns the link of a bucket, or of a type that embeds one. Any other store has none.
func Of(store any) Link {
	if h, ok := store.(interface{ Link() Link }); ok {
		return h.Link()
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

	mu              *sync.Mutex // shared with other
	estimate        estimate
	ended           int64       // the expected bytes of all transfers that have ended
	overloadedBytes int64       // the expected bytes of the overloaded transfers in flight
	admitted        int64       // a copy of the queue's limit
	trialTimer      *time.Timer // nil unless a trial runs
	restUntil       time.Time   // see admitAfterRest
	followers       map[*func(int64)]bool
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

// SuitsParallel reports whether a transfer would end sooner in several parts at once. The link must have carried more
// than a slow connection does, and must not be full.
func (l *Limit) SuitsParallel() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &l.estimate
	return cmp.Or(e.capacity, e.bestRate) >= parallelRateMin && !e.full(time.Now())
}

// State is what is known of one direction.
type State struct {
	InFlight, Waiting int64   // bytes
	Moved             int64   // bytes so far, as drivers have reported them: see storecall.Progress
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

// NewFlow returns an id for [Request.Flow].
func (l *Limit) NewFlow() uint64 {
	if l == nil {
		return 0
	}
	return l.flows.Add(1)
}

func (l *Limit) flowOf(r Request) fairqueue.Flow {
	id := r.Flow
	if id == 0 {
		id = l.NewFlow()
	}
	if r.Background {
		return fairqueue.Flow{Tenant: "background", ID: id, Yield: backgroundYield}
	}
	return fairqueue.Flow{ID: id}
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
