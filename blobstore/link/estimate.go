package link

import "time"

const (
	// limitInitial is the highest limit when a bottleneck has just been found. It takes 0.4 s on a link of 20 MB/s.
	limitInitial = 8 << 20
	limitMin     = 384 << 10
	limitMax     = 4 << 30
	// pieces is how many transfers of the suitable size fill the limit. It must be well above 2: the unloaded
	// latency grows with that size, and the limit with twice the unloaded latency.
	pieces   = 6
	pieceMin = limitMin / pieces

	// targetInitial holds until a probe has measured the unloaded latency.
	targetInitial = 300 * time.Millisecond
	// boostMax bounds how much faster the limit grows until then, and so the queue of a link that proves full.
	boostMax = 3
	// targetMin keeps the link busy through a store's usual delays, and through those of a busy processor.
	targetMin = 120 * time.Millisecond

	// roundSamplesMax bounds the latencies that a round keeps.
	roundSamplesMax = 256
)

// estimate decides how many bytes one direction may have in flight. There is no limit until its [detector] finds a
// bottleneck.
//
// The limit is then the delivered rate times a target latency, as in TCP's BBR. On a full link the rate is
// the link's, so transfers take the target. On any other they take less, and the limit grows.
//
// Slow transfers alone do not show a full link, because the store may be slow. So before the limit falls far, a probe
// lets the link drain and times a transfer that has it alone. The target is twice that unloaded latency.
// The limit does not fall while it is unused, so a burst after a pause starts at full speed.
//
// It is not safe for concurrent use.
type estimate struct {
	rate        float64 // bytes a second, in the last round
	bestRate    float64 // of any round
	size        int64   // the mean of that round's transfers
	inFlight    int64
	transfers   int       // in flight
	changed     time.Time // when inFlight last changed
	byteSeconds float64   // the integral of inFlight, since it was last 0

	other *estimate // of the opposite direction

	round    round
	last     round         // the one before; zero after a probe
	fullTime time.Duration // the sum of busySinceFull while the link stayed full

	detector    detector
	loadAtTrial int64 // inFlight at the start of the other direction's trial
	sent        sendRate
	expedited   int // calls of Link.Expedite that are not done

	control
}

// control is the part of an estimate that is forgotten when the bottleneck is gone.
type control struct {
	capacity   float64   // the most bytes a second that the bottleneck has carried; 0: there is none
	limitedAt  time.Time // when it was found
	fastRounds int       // how many rounds in a row have exceeded its capacity

	limit    int64
	target   time.Duration
	slow     bool   // the last round was loaded, and its transfers took long
	backedUp bool   // and that was no chance
	probe    *probe // nil unless one runs

	unloaded    time.Duration // as the last probe found it; 0: none has ended
	storeTime   time.Duration // the part of unloaded that the link's rate does not explain
	confirmed   bool          // the probe before it timed about the same size, and gave about the same target
	probedSize  int64         // the size of transfer that unloaded holds for
	timedSize   int64         // the size of the transfer that took unloaded
	abandonedAt time.Time     // when a probe was last given up
	loadedAt    time.Time     // the end of the last round that used the limit
	probedAt    time.Time

	pressure      float64       // the share of rounds that were saturated, as a moving average
	fullAt        time.Time     // the end of the last round in which the link was full
	busySinceFull time.Duration // with anything in flight, since fullAt
}

// round is the time in which the link delivers most of the bytes that it had in flight. The rest may be the store's tail.
type round struct {
	busy      time.Duration // with anything in flight
	delivered int64
	peak      int64 // in flight

	// Of the transfers that are not small:
	latencies []time.Duration
	bytes     int64
	count     int64
}

// sample is what the estimate remembers of a transfer in flight.
type sample struct {
	began    time.Time
	expected int64
	carried  time.Time // when a link that is backed up will have carried it; zero: not known
	probe    *probe    // set if it has the link to itself
	trial    *trial    // set if it counts for one
	yields   bool      // it is oversized background work

	byteSeconds float64 // the estimate's, when it began
}

// progress is what all transfers of a direction have done since one of them began.
type progress struct {
	moved  int64         // bytes
	moving time.Duration // the time in which any have moved
}

func newControl() control { return control{limit: limitMax, target: targetInitial} }

func (e *estimate) piece() int64 {
	if e.probe != nil {
		return e.probe.size
	}
	return e.limit / pieces
}

// allowed returns the bytes that callers should have ready or in flight.
func (e *estimate) allowed() int64 {
	if !e.limited() {
		return e.sent.bound()
	}
	if e.probe != nil || e.other.probe != nil || e.expedited > 0 {
		return e.piece()
	}
	return e.limit
}

func (e *estimate) begin(now time.Time, expected int64) sample {
	e.advance(now)
	s := sample{began: now, expected: expected, byteSeconds: e.byteSeconds}
	if t := e.detector.trial; t != nil && t.begin(now, expected, e.inFlight) {
		s.trial = t
	}
	if e.probe != nil && e.inFlight <= e.probe.size/2+SmallBytes && e.other.drained() {
		s.probe = e.probe
	}
	e.inFlight += expected
	e.transfers++
	if e.backedUp {
		s.carried = now.Add(time.Duration(float64(e.inFlight) / e.rate * float64(time.Second)))
	}
	e.round.peak = max(e.round.peak, e.inFlight)
	return s
}

// end takes a transfer that has ended.
func (e *estimate) end(now time.Time, s sample, delivered int64, p progress) {
	took := now.Sub(s.began)
	e.extendProbes(now, s, delivered)
	e.advance(now)
	e.inFlight -= s.expected
	e.transfers--
	switch {
	case !e.limited():
		e.detect(now, s, delivered, p)
		e.addToRound(now, took, delivered)
	case s.began.Before(e.limitedAt):
		e.beginRound() // its size and its latency are those of the load without a limit
	case s.yields:
		e.beginRound() // a limit that suited it would keep clients waiting for seconds
	case e.probe != nil && delivered < e.probe.size/2:
		e.probe.noteSmaller(now, s, delivered)
	case e.probe != nil:
		e.probe.smaller = 0
		if s.probe == e.probe {
			e.measured(now, took, delivered)
		}
	case e.other.probe != nil && s.expected > SmallBytes && !s.began.Before(e.other.probe.began):
		e.beginRound() // its rate is held back
	default:
		// Transfers from before the other direction's probe count. Their queue may have caused that probe, and would
		// cause the next one too, unless this direction ends a round and lowers its limit.
		e.addToRound(now, took, delivered)
	}
}

func (e *estimate) addToRound(now time.Time, took time.Duration, delivered int64) {
	r := &e.round
	r.delivered += delivered
	r.peak = max(r.peak, delivered) // it may have been larger than expected
	if delivered > SmallBytes {
		r.bytes += delivered
		r.count++
		if len(r.latencies) < roundSamplesMax {
			r.latencies = append(r.latencies, took)
		}
	}
	overloaded := e.surprising(took) && r.delivered >= r.peak/2 // there is no need to wait for the rest
	complete := r.delivered >= r.peak*3/4 || e.transfers == 0 || overloaded
	beyondTail := r.count >= 2 || took > 3*e.target // one slow transfer may be the store's tail
	switch {
	case r.count == 0 && e.transfers == 0: // small transfers say nothing about the rate
		e.beginRound()
	case r.count > 0 && complete && beyondTail:
		e.endRound(now)
	}
}

// advance adds the time since the last change, and ends a probe that finds no transfer to time.
func (e *estimate) advance(now time.Time) {
	if e.transfers > 0 {
		e.round.busy += now.Sub(e.changed)
		e.busySinceFull += now.Sub(e.changed)
		e.byteSeconds += float64(e.inFlight) * now.Sub(e.changed).Seconds()
	} else {
		e.byteSeconds = 0
	}
	e.changed = now
	e.endOverdueProbe(now)
	e.other.endOverdueProbe(now)
}

func (e *estimate) beginRound() {
	e.round = round{peak: e.inFlight, latencies: e.round.latencies[:0]}
}

func (e *estimate) endRound(now time.Time) {
	r := e.round
	latency := medianOf(r.latencies)
	size := r.bytes / r.count
	// Transfers may end in a bunch. By Little's law, the rate is at most the bytes in flight divided by their latency.
	r.busy = max(r.busy, time.Duration(float64(latency)*min(float64(r.delivered)/float64(r.peak), 1)))
	e.rate = rateOf(r.delivered, r.busy)
	if e.unloaded > 0 { // rounds are short then, and a transfer more or less changes much
		e.rate = rateOf(r.delivered+e.last.delivered, r.busy+e.last.busy)
	}
	e.bestRate = max(e.bestRate, e.rate)
	e.last = round{busy: r.busy, delivered: r.delivered}
	e.size = size
	e.beginRound()
	if !e.limited() {
		return
	}

	// The bytes in flight are only expected ones, so the round must have delivered some of them too.
	used := min(r.peak, 2*r.delivered)
	loaded := used >= min(e.limit, limitInitial)/2
	e.setTarget(now)
	if loaded {
		e.loadedAt = now
	}
	// Far below the limit, one slow round may consist of the stragglers that a chain's window waits for.
	slow := loaded && e.queued(latency)
	e.backedUp = slow && (used >= e.limit/4 || e.slow)
	e.slow = slow
	saturated := e.saturated(now, used, latency) // before the limit changes
	switch {
	case !e.backedUp && loaded && e.unloaded == 0:
		// The shorter the round was, the less its rate says about the link's.
		boost := min(max(e.target.Seconds()/max(r.busy, 1).Seconds(), 1), boostMax)
		e.limit = max(e.limit, min(int64(boost*float64(e.fitting())), limitMax))
	case !e.backedUp:
		e.limit = max(e.limit, e.fitting())
	case !e.outdated(now, latency, size):
		e.limit = e.fitting()
	case now.Sub(e.abandonedAt) > probeEvery:
		e.beginProbe(now, latency)
	}
	e.notePressure(now, r.busy, saturated)
	e.reviewLimit(now)
}

func rateOf(bytes int64, d time.Duration) float64 {
	return float64(bytes) / max(d, time.Microsecond).Seconds()
}

// setTarget allows a transfer to queue for as long as it takes alone, so that the rate can double in each round. While
// both directions are loaded, their transfers wait in the same queues. They then allow the same time, or one would
// give way until it has almost nothing in flight.
func (e *estimate) setTarget(now time.Time) {
	if e.unloaded == 0 {
		return
	}
	queueing := e.queueing()
	if e.other.unloaded > 0 && now.Sub(e.other.loadedAt) < probeEvery {
		queueing = max(queueing, e.other.queueing())
	}
	e.target = e.unloaded + queueing
}

// queueing also covers the spread of the store's own time. A chain holds its bytes until all before them are stored,
// and with a target below that time, the limit and the rate would lower each other.
func (e *estimate) queueing() time.Duration {
	return max(e.unloaded, 2*e.storeTime, targetMin-e.unloaded)
}

// queued reports whether transfers of that latency have spent much of it behind others.
func (e *estimate) queued(latency time.Duration) bool { return latency > e.target*3/4 }

// surprising reports whether the link or the store must have changed for transfers to take so long.
func (e *estimate) surprising(latency time.Duration) bool { return latency > e.target*3/2 }

// fitting returns the limit at which transfers take the target, if the rate stays as it is.
func (e *estimate) fitting() int64 {
	// Two transfers always fit, or the link would be idle while the store works, and the rate would never rise.
	least := max(limitMin, e.size*9/4)
	return max(int64(min(e.rate*e.target.Seconds(), limitMax)), least)
}
