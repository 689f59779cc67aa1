package link

import "time"

const (
	// A bottleneck is gone after goneRounds in a row without a queue, each at more than goneRate times its rate.
	goneRounds = 8
	goneRate   = 1.25
)

// limited reports whether the direction is known to have a bottleneck. Only then does its limit apply.
func (e *estimate) limited() bool { return e.capacity > 0 }

// detect passes a transfer of a direction without a limit to the detector.
func (e *estimate) detect(now time.Time, s sample, delivered int64, p progress) {
	if delivered <= SmallBytes || e.other.detector.trial != nil {
		return
	}
	o := observation{size: delivered, latency: max(now.Sub(s.began), 1), moving: p.moving, moved: p.moved}
	o.load = max(int64((e.byteSeconds-s.byteSeconds)/o.latency.Seconds()), delivered)
	if e.detector.trial == nil {
		e.other.loadAtTrial = e.other.inFlight
	}
	if capacity := e.detector.observe(now, s, o); capacity > 0 {
		e.foundBottleneck(now, capacity)
	}
}

// foundBottleneck limits both directions. A request and its response cross both, so neither can be measured while the
// other's queue is long.
func (e *estimate) foundBottleneck(now time.Time, capacity float64) {
	fitting := max(int64(capacity*targetInitial.Seconds()), limitMin)
	e.applyLimit(now, capacity, min(fitting, limitInitial))
	e.other.applyLimit(now, capacity, limitInitial)
}

func (e *estimate) applyLimit(now time.Time, capacity float64, limit int64) {
	if e.limited() {
		return
	}
	e.detector = detector{}
	e.capacity = capacity
	e.limit = limit
	e.limitedAt = now
}

// reviewLimit removes the limit at the end of a round, if the bottleneck is gone. A pause or a light load says nothing
// about that, so the next burst on a slow link finds the limit in place.
func (e *estimate) reviewLimit(now time.Time) {
	if e.backedUp && e.full(now) {
		e.capacity = max(e.capacity, e.rate)
	}
	if e.backedUp || e.rate < goneRate*e.capacity {
		e.fastRounds = 0
		return
	}
	e.fastRounds++
	if e.fastRounds >= goneRounds {
		e.control = newControl()
	}
}

// admitted returns the bytes that may be in flight now. A trial in either direction lowers it below allowed.
func (e *estimate) admitted() int64 {
	switch {
	case e.detector.trial != nil:
		return e.detector.trial.before.load / trialShare
	case e.other.detector.trial != nil && e.loadAtTrial >= loadMin:
		return min(e.allowed(), e.loadAtTrial/trialShare)
	}
	return e.allowed()
}
