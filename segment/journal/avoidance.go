package journal

import "time"

// A member that fails is avoided for a time that doubles with each failure, because every try costs a chain.
const (
	AvoidMin = 10 * time.Second
	avoidMax = 10 * time.Minute
)

// Avoidance keeps a member that has failed out of new chains. The zero value avoids nothing.
type Avoidance struct {
	at    time.Time
	pause time.Duration
}

// Add records a failure.
func (a *Avoidance) Add() {
	switch age := time.Since(a.at); {
	case age < a.pause:
		return // the same failure, seen by another chain
	case age < a.pause+avoidMax:
		a.pause = min(2*a.pause, avoidMax)
	default:
		a.pause = AvoidMin
	}
	a.at = time.Now()
}

// Active reports whether the member is to be avoided now.
func (a *Avoidance) Active() bool { return time.Since(a.at) < a.pause }

// Pause returns for how long after its last failure the member is avoided.
func (a *Avoidance) Pause() time.Duration { return a.pause }
