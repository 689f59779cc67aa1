package health

import (
	"sync"
	"time"
)

const (
	// paceDivisor makes a pause a tenth of the time for which checks have brought no news.
	paceDivisor = 10
	pauseMax    = time.Minute
)

// Pace spaces out checks of the bucket that bring no news, because each costs requests and stores bytes.
// With the zero value a check is due. Safe for concurrent use.
type Pace struct {
	mu          sync.Mutex
	first, last time.Time // of the checks in a row
}

// Checked records a check. A long time without any starts a new row.
func (p *Pace) Checked(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.last) > 2*pauseMax {
		p.first = now
	}
	p.last = now
}

// Reset forgets the checks so far.
func (p *Pace) Reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = time.Time{}
}

// Due reports whether the pause after the last check is over.
func (p *Pace) Due(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now.Sub(p.last) >= min(p.last.Sub(p.first)/paceDivisor, pauseMax)
}
