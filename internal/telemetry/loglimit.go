package telemetry

import (
	"sync"
	"time"
)

// logInterval is the least time between two messages of one LogLimiter.
const logInterval = time.Second

// LogLimiter allows one message a second and counts the others, so that a client or a peer that causes the message cannot
// fill the disk. The zero value is ready to use. It is safe for concurrent use.
type LogLimiter struct {
	mu      sync.Mutex
	last    time.Time // when Allow last reported true
	skipped int       // messages refused since then
}

// Allow reports whether the caller may log now. If so, skipped is the number of
// messages refused since the last one that was allowed.
func (l *LogLimiter) Allow() (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.last) < logInterval {
		l.skipped++
		return 0, false
	}
	skipped, l.last, l.skipped = l.skipped, now, 0
	return skipped, true
}
