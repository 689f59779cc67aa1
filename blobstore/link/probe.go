package link

import "time"

const (
	// A full link is probed again after probeEvery, or after probeEveryTargets times the target if that is longer.
	probeEvery        = 10 * time.Second
	probeEveryTargets = 40
	// probePatience is the least time that a probe waits for a transfer of its size.
	probePatience = time.Second
)

// probe measures the unloaded latency. Meanwhile the limit of each direction is one piece. A request and its response
// cross both, so each direction would otherwise take the other's queue for the store's latency, and outgrow it.
type probe struct {
	began     time.Time
	size      int64         // of the transfers that it is for
	loaded    time.Duration // the latency of the round before it
	deadline  time.Time
	first     time.Duration // the latency of its first transfer; 0: that has not ended
	firstSize int64         // the bytes of that transfer
	smaller   int64         // the bytes of its last transfers, which were all too small to be timed
}

// outdated reports whether the unloaded latency must be measured before it can explain transfers of a size and latency.
func (e *estimate) outdated(now time.Time, latency time.Duration, size int64) bool {
	old := now.Sub(e.probedAt) > max(probeEvery, probeEveryTargets*e.target)
	otherSize := size > e.probedSize*3/2 || size < e.probedSize*2/3
	return !e.confirmed || old || otherSize || e.surprising(latency)
}

func (e *estimate) beginProbe(now time.Time, latency time.Duration) {
	size := min(e.size, e.piece())
	if e.unloaded == 0 || e.surprising(latency) { // the limit may be far too high, and its pieces too
		size = min(size, max(int64(e.rate*targetMin.Seconds()), pieceMin))
	}
	e.probe = &probe{began: now, size: size, loaded: latency, deadline: now.Add(probePatience + 4*latency)}
	e.last = round{}
}

// drained reports whether about one transfer is in flight, or none.
func (e *estimate) drained() bool { return e.inFlight <= max(e.piece(), e.size)*3/2+SmallBytes }

// extendProbes gives the probes more time while the link drains, or has just carried the transfer that one waited for.
func (e *estimate) extendProbes(now time.Time, s sample, delivered int64) {
	deadline := now.Add(probePatience + now.Sub(s.began))
	if p := e.probe; p != nil && delivered >= p.size/2 && (s.probe == p || !s.began.After(p.began)) {
		p.deadline = deadline
	}
	if p := e.other.probe; p != nil && delivered > SmallBytes && s.began.Before(p.began) {
		p.deadline = deadline
	}
}

// noteSmaller takes a transfer that is too small for the probe. Once those add up to its size, the load has changed,
// and the probe takes their size. It would otherwise be given up, and leave a limit that may be far too high.
func (p *probe) noteSmaller(now time.Time, s sample, delivered int64) {
	if delivered <= SmallBytes || s.began.Before(p.began) {
		return
	}
	p.smaller += delivered
	if p.smaller < p.size {
		return
	}
	p.size = max(delivered, pieceMin)
	p.smaller = 0
	p.first = 0
	p.deadline = now.Add(probePatience + now.Sub(s.began))
}

// endOverdueProbe gives a probe up at its deadline. One timed transfer is enough then if it took far less than the
// loaded ones, because it cannot have been the store's tail.
func (e *estimate) endOverdueProbe(now time.Time) {
	p := e.probe
	if p == nil || !now.After(p.deadline) {
		return
	}
	e.changed = now
	if p.first > 0 && p.first < p.loaded/2 {
		e.measured(now, p.first, p.size)
		return
	}
	e.probe = nil
	e.abandonedAt = now
	e.beginRound()
}

// measured takes the latency of a transfer that had the link to itself. If the link's rate does not explain most of
// it, it may be the store's tail, so the shorter of two counts.
func (e *estimate) measured(now time.Time, took time.Duration, size int64) {
	p := e.probe
	took = max(took, 1)
	timedSize := size
	switch {
	case p.first == 0 && rateOf(size, took) < e.rate/2:
		p.first = took
		p.firstSize = size
		return
	case p.first > 0 && p.first <= took:
		took = p.first
		timedSize = p.firstSize
	}
	before := e.target
	sameSize := near(timedSize, e.timedSize)
	e.unloaded = took
	e.timedSize = timedSize
	e.storeTime = 0
	if now.Sub(e.other.loadedAt) > probeEvery { // otherwise it may have waited for the other direction
		e.storeTime = took - time.Duration(float64(size)/e.rate*float64(time.Second))
	}
	e.probedSize = max(size, p.size)
	e.probedAt = now
	e.size = size
	e.setTarget(now)
	// Pieces shrink with the target. If a smaller one takes as long as the last, the store has delayed it.
	e.confirmed = sameSize && near(e.target, before)
	if e.queued(p.loaded) || e.fitting() > e.limit { // otherwise the store is slow, and the limit was not too high
		e.limit = e.fitting()
	}
	e.probe = nil
	e.beginRound()
}

// near reports whether the smaller of a and b is more than three quarters of the larger.
func near[T ~int64](a, b T) bool { return a > b*3/4 && a < b*4/3 }
