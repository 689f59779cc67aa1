// Package waits measures how long a device or a service keeps its callers waiting, and wakes
// the goroutines that wait for guarded state to change.
package waits

import (
	"container/list"
	"sync"
	"time"
)

// Tracker knows the operations that have begun and not ended. It holds no lock while one runs, so
// it answers at once even if all of them hang. The zero value is ready. Safe for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	running list.List // of time.Time: when each began, the oldest first
}

// Operation is one that a Tracker knows.
type Operation struct {
	tracker *Tracker
	at      *list.Element
}

// Begin records the start of an operation. The caller must call End once.
func (t *Tracker) Begin() Operation {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Operation{tracker: t, at: t.running.PushBack(time.Now())}
}

// End records the end of the operation, and returns how long it took.
func (o Operation) End() time.Duration {
	o.tracker.mu.Lock()
	defer o.tracker.mu.Unlock()
	began := o.tracker.running.Remove(o.at).(time.Time)
	return time.Since(began)
}

// Oldest returns the age of the oldest operation that has not ended, or 0 if there is none.
func (t *Tracker) Oldest() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest := t.running.Front()
	if oldest == nil {
		return 0
	}
	return time.Since(oldest.Value.(time.Time))
}
