package testcluster

import (
	"sync"
	"time"
)

// alarm wakes one goroutine, at a time that others can bring forward without waking it.
// Its user's lock guards it.
type alarm struct {
	timer *time.Timer
	at    time.Time // of the timer; zero: it is not set
	// rung wakes the goroutine at once. In a bubble, a timer that is due may not fire until all goroutines are idle.
	rung    chan struct{}
	waiting bool
}

func newAlarm() alarm { return alarm{timer: time.NewTimer(0), rung: make(chan struct{}, 1)} }

// wait unlocks mu until the alarm rings, or until a time, unless that is zero. It may return earlier.
func (a *alarm) wait(mu *sync.Mutex, until time.Time) {
	a.timer.Stop()
	a.at = time.Time{}
	a.waiting = true
	a.ringBy(until)
	mu.Unlock()
	select {
	case <-a.timer.C:
	case <-a.rung:
	}
	mu.Lock()
	a.waiting = false
}

// ringBy ends the current wait by a time, unless that is zero.
func (a *alarm) ringBy(at time.Time) {
	if !a.waiting || earlier(a.at, at).Equal(a.at) {
		return
	}
	a.at = at
	if d := time.Until(at); d > 0 {
		a.timer.Reset(d)
	} else {
		a.ring()
	}
}

// ring ends the current wait.
func (a *alarm) ring() {
	select {
	case a.rung <- struct{}{}:
	default:
	}
}

// earlier returns the earlier of two times, of which a zero one means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
