package link

import "time"

const (
	// A link is full if the share of rounds that are backed up reaches pressureFull. That share is a moving average
	// over about pressureMemory, or over ten rounds if they are shorter.
	pressureFull      = 0.45
	pressureMemory    = 4 * time.Second
	pressureWeightMin = 0.1
	fullFor           = 3 * time.Second
)

// notePressure counts the link as full while many rounds are backed up. On any link, one may be by chance.
func (e *estimate) notePressure(now time.Time, round time.Duration) {
	weight := min(max(round.Seconds()/pressureMemory.Seconds(), pressureWeightMin), pressureFull/2)
	e.pressure *= 1 - weight
	if !e.backedUp {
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
