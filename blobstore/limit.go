package blobstore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// limitDecrease is the factor applied to a limit that proved too high.
	limitDecrease = 0.7
	// limitForget is how long after its last decrease a limit is lifted, if no request waits for it.
	limitForget = time.Minute
	// yieldFor is how long background work stays at one request after the store has throttled other requests.
	yieldFor = time.Second
	// isolatedAfter is after how many answers in a row one throttled request says nothing about the load. A healthy
	// store refuses a request now and then, and an overloaded one refuses the next too.
	isolatedAfter = 200
)

// limiter adapts the number of requests in flight to a store's capacity, which changes and is not announced. It sets no
// limit until the store throttles or times out. It then lowers the limit by 30 %, and raises it by one per round of
// responses, so it stays just below the capacity. Throttling that does not depend on the load is ignored; see [noise].
type limiter struct {
	gauge   prometheus.Gauge
	waits   prometheus.Counter
	seconds prometheus.Counter
	// background is the limiter of the work that yields to this one's requests; nil if this is such a limiter.
	background *limiter

	inFlight  atomic.Int64
	answers   atomic.Int64  // since the last throttled request
	on        atomic.Bool   // there is a limit; changed under mu
	decreases atomic.Uint64 // counts the decreases; changed under mu

	mu          sync.Mutex
	limit       float64 // requests in flight; at least 1
	was         float64 // requests in flight when the limit was imposed
	decreasedAt time.Time
	yieldedAt   time.Time
	waiting     []*waiter // in the order in which they came
	noise       noise
}

// slot is one request in flight. It must be released once.
type slot struct {
	l         *limiter
	decreases uint64 // the limiter's count when the request began
	alone     bool   // nothing else was in flight then
}

// slot returns the slot of a request that was just counted. inFlight includes it.
func (l *limiter) slot(inFlight int64) slot { return slot{l, l.decreases.Load(), inFlight == 1} }

// acquire waits in a queue until a request may be sent. It fails with the context's cause if that ends first.
func (l *limiter) acquire(ctx context.Context) (slot, error) {
	if !l.on.Load() {
		return l.slot(l.inFlight.Add(1)), nil
	}
	n, w := l.enter()
	if w == nil {
		return l.slot(n), nil
	}
	start := time.Now()
	defer func() { l.seconds.Add(time.Since(start).Seconds()) }()
	select {
	case <-w.ready:
		return l.slot(w.inFlight), nil
	case <-ctx.Done():
		l.leave(w)
		return slot{}, &notSentError{"the store takes no more requests at once", context.Cause(ctx)}
	}
}

// force counts a request that is sent whatever the limit.
func (l *limiter) force() slot { return l.slot(l.inFlight.Add(1)) }

// verdict is what an answer says about the number of requests in flight.
type verdict int

const (
	verdictNone      verdict = iota // nothing
	verdictMore                     // it was answered: the limit may grow
	verdictThrottled                // it was throttled: lower the limit
	verdictLate                     // it timed out: lower the limit
)

// release ends a request.
func (s slot) release(v verdict) {
	l := s.l
	left := l.inFlight.Add(-1)
	if v == verdictMore {
		l.answers.Add(1)
	}
	if v == verdictThrottled && l.answers.Swap(0) >= isolatedAfter && !l.on.Load() {
		return
	}
	if v <= verdictMore && !l.on.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	alone := s.alone && left == 0
	switch v {
	case verdictMore:
		l.noise.answered(alone)
		l.growLocked(float64(left + 1))
	case verdictThrottled, verdictLate:
		// A request sent before the last decrease says nothing about the new limit.
		if s.decreases == l.decreases.Load() && (v == verdictLate || !l.noise.throttled(alone)) {
			l.decreaseLocked(float64(left + 1))
		}
	}
	l.nextLocked()
}

func (l *limiter) decreaseLocked(inFlight float64) {
	if l.on.Load() {
		inFlight = min(inFlight, l.limit)
	} else {
		l.was = inFlight
		l.on.Store(true)
	}
	l.limit = max(inFlight*limitDecrease, 1)
	l.decreasedAt = time.Now()
	l.decreases.Add(1)
	l.gauge.Set(l.limit)
	if l.background != nil {
		l.background.yield()
	}
}

// yield drops the limit to one request, if there are any. After yieldFor it grows as after any decrease.
func (l *limiter) yield() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if inFlight := l.inFlight.Load(); inFlight > 0 {
		l.decreaseLocked(float64(inFlight))
		l.limit = 1
		l.yieldedAt = time.Now()
		l.gauge.Set(l.limit)
	}
}

// growLocked raises the limit by one per round of requests, provided that at least half of it is in use. It lifts the
// limit once no request waits, and either the limit is back at the load at which it was imposed or the last decrease
// was long ago. It runs only when a request ends, so the limit and its gauge do not change while the bucket is idle.
func (l *limiter) growLocked(inFlight float64) {
	if !l.on.Load() || time.Since(l.yieldedAt) < yieldFor {
		return
	}
	if inFlight >= l.limit/2 {
		l.limit += 1 / l.limit
	}
	if len(l.waiting) == 0 && (l.limit >= l.was || time.Since(l.decreasedAt) >= limitForget) {
		l.on.Store(false)
		l.gauge.Set(0)
		return
	}
	l.gauge.Set(l.limit)
}
