package link

import "time"

const (
	// A link is full if the share of rounds that are saturated reaches pressureFull. That share is a moving average
	// over about pressureMemory, or over ten rounds if they are shorter.
	pressureFull      = 0.45
	pressureMemory    = 4 * time.Second
	pressureWeightMin = 0.1
	fullFor           = 3 * time.Second
)

// saturated reports whether a round has used the limit up, on a link that has shown a queue. One that is full need not
// show it in each round, because its queue comes and goes as the limit changes.
func (e *estimate) saturated(now time.Time, used int64, latency time.Duration) bool {
	usedUp := e.limit-used < max(e.size, e.limit/4)
	return usedUp && (e.full(now) || e.slowerThanAlone(latency))
}

// slowerThanAlone reports whether the transfers of the last round have waited behind each other.
//
// The target cannot tell that. Only whole transfers fit into the limit, so a full link may stay well below the target.
// On slow connections, a transfer may reach it only because it is larger than the one that the probe has timed.
func (e *estimate) slowerThanAlone(latency time.Duration) bool {
	if e.unloaded == 0 { // the store may be slow
		return false
	}
	// The store's own time varies, and the probe has taken the shorter of two.
	margin := max(e.unloaded/4, e.storeTime*3/4)
	// A larger transfer takes longer at most in proportion to its size.
	scale := max(float64(e.size)/float64(e.timedSize), 1)
	return latency.Seconds() > scale*(e.unloaded+margin).Seconds()
}

// notePressure counts the link as full while many rounds are saturated. On any link, one may be by chance.
func (e *estimate) notePressure(now time.Time, round time.Duration, saturated bool) {
	weight := min(max(round.Seconds()/pressureMemory.Seconds(), pressureWeightMin), pressureFull/2)
	e.pressure *= 1 - weight
	if !saturated {
		return
	}
	e.pressure += weight
	if e.pressure < pressureFull {
		return
	}
	if e.full(now) {
		e.fullTime += e.busySinceFull
	}
	e.fullAt = now
	e.busySinceFull = 0
}

// full holds for long enough to span a probe and a few quick rounds.
func (e *estimate) full(now time.Time) bool { return now.Sub(e.fullAt) < fullFor+3*e.target }
