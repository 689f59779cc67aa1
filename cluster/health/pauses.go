package health

import (
	"slices"
	"sync"
	"time"
)

const (
	// TickEvery is how often Pauses.Tick must be called.
	TickEvery = 100 * time.Millisecond
	// pauseMin is the least gap between ticks that counts as a pause. A busy node's timers are
	// late too, but by less.
	pauseMin = 3 * TickEvery
)

// Pauses measures how long this process did not run, from the gaps between regular ticks. Safe for
// concurrent use.
type Pauses struct {
	window time.Duration

	mu     sync.Mutex
	last   time.Time
	pauses []pause // those that end within the window
}

type pause struct{ from, to time.Time }

// NewPauses returns a meter for the window that Delays.Paused covers.
func NewPauses(l Limits) *Pauses { return &Pauses{window: 2 * l.Stall} }

// Tick records that the process runs. It reports whether a pause has just ended.
func (p *Pauses) Tick(now time.Time) (paused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses = slices.DeleteFunc(p.pauses, func(x pause) bool { return now.Sub(x.to) >= p.window })
	paused = !p.last.IsZero() && now.Sub(p.last) >= pauseMin
	if paused {
		p.pauses = append(p.pauses, pause{from: p.last, to: now})
	}
	p.last = now
	return paused
}

// Total returns the length of the pauses within the window that ends now.
func (p *Pauses) Total(now time.Time) (total time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pauses {
		within := min(now.Sub(x.from), p.window) - now.Sub(x.to)
		total += max(within, 0)
	}
	return total
}
