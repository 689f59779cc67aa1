package blobstore

import (
	"fmt"
	"sync"
	"time"
)

// failingQuiet is how long a create is tried again before it counts as a failure that an operator must look at.
const failingQuiet = 10 * time.Second

// failingCreates has the calls of Create that wait for another attempt, for a bucket and all its views.
type failingCreates struct {
	mu    sync.Mutex
	calls map[*attempts]failingCreate
}

type failingCreate struct {
	key   string
	since time.Time
	last  error
}

func (f *failingCreates) note(a *attempts, key string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	call, known := f.calls[a]
	if !known {
		call = failingCreate{key: key, since: time.Now()}
	}
	call.last = err
	f.calls[a] = call
}

func (f *failingCreates) forget(a *attempts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.calls, a)
}

// CreateFailure returns the last error of the call of Create that has been failing for the longest time,
// if that is 10 s or more. Such a call does not return before its context ends. If the store has become unsafe
// since [Bucket.Probe], CreateFailure returns that error. Otherwise it returns nil.
func (b *Bucket) CreateFailure() error {
	if err := b.condition.failure(); err != nil {
		return err
	}
	b.failing.mu.Lock()
	defer b.failing.mu.Unlock()
	oldest := failingCreate{since: time.Now().Add(-failingQuiet)}
	for _, call := range b.failing.calls {
		if !call.since.After(oldest.since) {
			oldest = call
		}
	}
	if oldest.last == nil {
		return nil
	}
	return fmt.Errorf("%s is not stored after %v: %w", oldest.key, time.Since(oldest.since).Round(time.Second), oldest.last)
}
