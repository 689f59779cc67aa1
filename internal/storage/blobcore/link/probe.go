package link

import "time"

const (
	// A full link is probed again after probeEvery, or after probeEveryTargets times the target if that is longer.
	probeEvery        = 10 * time.Second
	probeEveryTargets = 8
	// probePatience is the least time that a probe waits for a transfer of its size.
	probePatience = time.Second
)

// probe measures the unloaded latency. Meanwhile the limit of each direction is one piece. A request and its response
// cross both, so each direction would otherwise take the other's queue for the store's latency, and outgrow it.
type probe struct {
	began    time.Time
	size     int64         // of the transfers that it is for
	loaded   time.Duration // the latency of the round before it
	deadline time.Time
	first    time.Duration // the latency of its first transfer; 0: that has not ended

	// Of the transfers that it has timed, but that were too small for it:
	smallerBytes int64 // in all
	fastest      timed // the one with the highest rate
}

// timed is a transfer that had the link to itself.
type timed struct {
	size int64
	took time.Duration
}

func (t timed) rate() float64 { return rateOf(t.size, t.took) }

// outdated reports whether the unloaded latency must be measured before it can explain transfers of a size and latency.
func (e *estimate) outdated(now time.Time, latency time.Duration, size int64) bool {
	old := now.Sub(e.probedAt) > max(probeEvery, probeEveryTargets*e.target)
	otherSize := size > e.probedSize*3/2 || size < e.probedSize*2/3
	return !e.confirmed || old || otherSize || e.surprising(latency)
}

func (e *estimate) beginProbe(now time.Time, latency time.Duration) {
	size := min(e.size, e.piece())
	if e.unloaded == 0 || e.surprising(latency) { // the limit may be far too high, and its pieces too
		size = min(size, max(int64(e.rate*targetMin.Seconds()), limitMin/pieces))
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

// endOverdueProbe ends a probe that has found no transfer of its size. If the load has gone on in smaller ones, it
// takes one of those. To give up would leave a full link with a limit that may be far too high.
func (e *estimate) endOverdueProbe(now time.Time) {
	p := e.probe
	if p == nil || !now.After(p.deadline) {
		return
	}
	e.changed = now
	if p.smallerBytes >= p.size {
		p.size = p.fastest.size
		e.endProbe(now, p.fastest)
		return
	}
	e.probe = nil
	e.abandonedAt = now
	e.beginRound()
}

// measured takes the latency of a transfer that had the link to itself. If the link's rate does not explain most of
// it, it may be the store's tail, so the shorter of two counts.
func (e *estimate) measured(now time.Time, t timed) {
	p := e.probe
	switch {
	case t.size < p.size/2:
		p.noteSmaller(t)
	case p.first > 0:
		t.took = min(t.took, p.first)
		e.endProbe(now, t)
	case t.rate() < e.rate/2:
		p.first = t.took
	default:
		e.endProbe(now, t)
	}
}

func (p *probe) noteSmaller(t timed) {
	if t.size <= SmallBytes { // it says nothing about the rate
		return
	}
	p.smallerBytes += t.size
	if t.rate() > p.fastest.rate() {
		p.fastest = t
	}
}

// endProbe takes a transfer's latency as the unloaded one.
func (e *estimate) endProbe(now time.Time, t timed) {
	p := e.probe
	before := e.target
	first := e.unloaded == 0
	e.unloaded = t.took
	e.probedSize = max(t.size, p.size)
	e.probedAt = now
	e.size = t.size
	e.setTarget(now)
	e.confirmed = !first && e.target > before*3/4 && e.target < before*4/3
	if e.queued(p.loaded) || e.fitting() > e.limit { // otherwise the store is slow, and the limit was not too high
		e.limit = e.fitting()
	}
	e.probe = nil
	e.beginRound()
}
