package link

import (
	"cmp"
	"slices"
	"time"
)

const (
	// recentMax is how many transfers describe the load. It is a chain's default window.
	recentMax = 12
	// evidenceMin is how many transfers must agree, because any one may be the store's tail.
	evidenceMin = 3
	// loadMin and slowLatency are the bytes in flight and the latency below which a limit would gain little.
	loadMin     = limitInitial / 2
	slowLatency = targetInitial * 3 / 4
	// overloadLatency is far more than a store needs for the largest transfer, unless each connection is slow.
	overloadLatency = 2500 * time.Millisecond
	// trialRateMin is the bytes a second below which an overloaded link gets no trials, which would take minutes.
	// A faster load needs them, because it may consist of many slow connections.
	trialRateMin = 7 << 20

	// A trial costs a free link about half a latency of its throughput. The first waits for so many latencies of load,
	// but no longer than trialPauseMin. It does not wait if the load itself suggests a queue.
	trialAfterLatencies = 8
	// The time under load after a trial that found no queue doubles between these bounds.
	trialPauseMin, trialPauseMax = 15 * time.Second, 2 * time.Minute
	// trialShare is the divisor of the bytes in flight during a trial.
	trialShare = 4
)

// detector decides whether a direction that has no limit needs one. It is not safe for concurrent use.
//
// Latency cannot tell a queue from a slow store, so the detector changes the load. A trial admits a quarter of the
// bytes in flight, in transfers of the same size. A queue shrinks with the load, and a store takes as long as before.
// Two trials in a row must find a queue, because the store may have become faster during one. An overloaded link
// cannot wait for the second.
type detector struct {
	recent  []observation // of transfers that began after since
	since   time.Time
	slowFor time.Duration // the time under a slow load, since the last trial
	pause   time.Duration // the least slowFor of the next trial
	trial   *trial        // nil unless one runs
	passed  bool          // the last trial found a queue
	queued  time.Duration // the latency of the load before that trial
	stalled bool          // the last transfers took very long, and few bytes moved meanwhile
}

// observation describes one transfer, or a typical one.
type observation struct {
	size    int64
	load    int64 // the bytes in flight meanwhile, with its own
	latency time.Duration
	moving  time.Duration // the part of latency in which the link moved bytes
	moved   int64         // how many those were; 0 if the driver reports no progress
}

// rate returns the bytes a second of the whole load, by Little's law. The load counts a read with its expected size,
// which can be far too low, so the rate is at least that of the bytes that have moved.
func (o observation) rate() float64 { return rateOf(max(o.load, o.moved), o.latency) }

// resembles reports whether a transfer is too large to be much quicker than o for its size alone.
func (o observation) resembles(size int64) bool { return size >= o.size*2/3 }

type trial struct {
	before      observation
	deadline    time.Time
	running     int // the transfers in flight that have begun under the lower load
	quick, slow int // how many of those have ended
}

// awaitNext allows the time for the link to drain, and for smaller transfers that come first.
func (t *trial) awaitNext(now time.Time) { t.deadline = now.Add(2 * t.before.latency) }

// quickLatency is the latency up to which a transfer of the trial shows a queue.
func (t *trial) quickLatency() time.Duration {
	if t.before.load < trialShare*t.before.size { // even one transfer is more than the trial's share, so it gains less
		return t.before.latency * 3 / 5
	}
	return t.before.latency / 2
}

// mostlyQuick reports whether a trial that has not passed may just have met the store's tail. A transfer that is
// still running at the deadline counts as one slow transfer.
func (t *trial) mostlyQuick() bool { return t.quick > max(t.slow, 1) }

// begin reports whether a transfer counts for the trial. inFlight is without it.
func (t *trial) begin(now time.Time, size, inFlight int64) bool {
	if !t.before.resembles(size) || inFlight > t.before.load/trialShare {
		return false
	}
	if t.running == 0 {
		t.deadline = now.Add(t.quickLatency())
	}
	t.running++
	return true
}

// observe takes a transfer that has ended. It returns the link's rate once that is known to be the bottleneck, or 0.
func (d *detector) observe(now time.Time, s sample, o observation) (capacity float64) {
	if d.trial != nil && s.trial == d.trial {
		return d.observeTrial(now, o)
	}
	if d.trial != nil || s.began.Before(d.since) {
		return 0
	}
	d.recent = append(d.recent[max(len(d.recent)-recentMax+1, 0):], o)
	typical, count := d.typical()
	if count < evidenceMin {
		return 0
	}
	loaded := typical.load >= loadMin
	overloaded := loaded && typical.latency > overloadLatency
	// No bytes move in a stall of the store. A driver or a proxy may hide the progress, so it is no stall if the
	// next transfers take as long.
	switch {
	case !overloaded:
		d.stalled = false
	case !d.stalled && typical.moving <= typical.latency/2:
		d.stalled = true
		d.restart(now)
		return 0
	case typical.rate() < trialRateMin:
		return typical.rate()
	}
	if !loaded || typical.latency < slowLatency {
		return 0
	}
	d.slowFor += time.Duration(float64(o.latency) * float64(o.size) / float64(o.load))
	if divisible := typical.load > 2*typical.size; divisible && d.trialIsDue(typical) {
		d.trial = &trial{before: typical}
		d.trial.awaitNext(now)
	}
	return 0
}

func (d *detector) trialIsDue(typical observation) bool {
	switch {
	case d.passed:
		queueIsBack := typical.latency >= d.queued || len(d.recent) == recentMax
		return queueIsBack && d.slowFor > typical.latency
	case d.pause == 0 && d.suggestsQueue(typical):
		return true
	}
	wait := max(d.pause, min(trialAfterLatencies*typical.latency, trialPauseMin))
	return d.slowFor > wait && len(d.recent) == recentMax
}

// suggestsQueue reports whether a transfer was overloaded, while another was much faster under a lighter load, as at
// the end of a burst. That is no proof, because a store that slows down also makes the load grow.
func (d *detector) suggestsQueue(typical observation) bool {
	similar := slices.DeleteFunc(slices.Clone(d.recent), func(o observation) bool { return !typical.resembles(o.size) })
	slowest := slices.MaxFunc(similar, func(a, b observation) int { return cmp.Compare(a.latency, b.latency) })
	if slowest.latency <= overloadLatency {
		return false
	}
	return slices.ContainsFunc(similar, func(o observation) bool {
		lighter := o.load <= slowest.load*2/3
		faster := rateOf(o.size, o.latency) >= 1.5*rateOf(slowest.size, slowest.latency)
		return lighter && faster
	})
}

// typical returns the median of the recent transfers that have most of the bytes, and how many those are.
func (d *detector) typical() (median observation, count int) {
	var bytes, squares float64
	for _, o := range d.recent {
		bytes += float64(o.size)
		squares += float64(o.size) * float64(o.size)
	}
	median.size = int64(squares / bytes)
	var loads, moved []int64
	var latencies, moving []time.Duration
	for _, o := range d.recent {
		if median.resembles(o.size) {
			loads = append(loads, o.load)
			latencies = append(latencies, o.latency)
			moving = append(moving, o.moving)
			moved = append(moved, o.moved)
		}
	}
	median.load = medianOf(loads)
	median.latency = medianOf(latencies)
	median.moving = medianOf(moving)
	median.moved = medianOf(moved)
	return median, len(loads)
}

// medianOf sorts the values, of which there must be some.
func medianOf[T ~int64](values []T) T {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

func (d *detector) observeTrial(now time.Time, o observation) (capacity float64) {
	t := d.trial
	t.running--
	if !t.before.resembles(o.size) { // it was smaller than expected
		return 0
	}
	if o.latency <= t.quickLatency() {
		t.quick++
		t.deadline = now.Add(t.quickLatency())
		if t.running == 0 {
			t.awaitNext(now)
		}
	} else {
		t.slow++
	}
	// The quickest transfers end first, so the trial needs more than fit into it at once.
	atOnce := int(t.before.load / trialShare / t.before.size)
	switch {
	case t.slow > t.quick/evidenceMin:
		d.endTrial(now, false)
	case t.quick < max(evidenceMin, atOnce+1):
	case d.passed || t.before.latency > overloadLatency:
		return t.before.rate()
	default:
		d.endTrial(now, true)
	}
	return 0
}

// restart forgets the transfers that have begun so far.
func (d *detector) restart(now time.Time) {
	d.recent = nil
	d.since = now
	d.slowFor = 0
}

func (d *detector) endTrial(now time.Time, passed bool) {
	if !passed && !d.trial.mostlyQuick() {
		d.pause = min(max(2*d.pause, trialPauseMin), trialPauseMax)
	}
	d.queued = d.trial.before.latency
	d.trial = nil
	d.passed = passed
	d.restart(now)
}
