package health

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// OutageAfter is how long requests fail before that counts as an outage. blobstore.Bucket.CreateFailure waits as long.
const OutageAfter = 10 * time.Second

// ErrAppendsStalled is part of the error of a node whose appends have had no answer for long.
var ErrAppendsStalled = errors.New("appends have been waiting")

// ErrNoChain is part of the error of a node whose chain has ended. Opening the next one needs the bucket.
var ErrNoChain = errors.New("no chain to write to")

// Outage tells since when a node's bucket has been failing, and why. It makes no requests: the node reports the
// outcomes of those that it makes anyway. The zero value is ready. Safe for concurrent use.
type Outage struct {
	mu           sync.Mutex
	readErr      error     // of the last read
	readsSince   time.Time // when the first of the failed reads in a row began; zero: the last read worked
	createsSince time.Time // zero: no create was failing at the last look
}

// Observe records the outcome of a periodic read, and the bucket's CreateFailure at its end.
func (t *Outage) Observe(began time.Time, readErr, createErr error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.readErr = readErr
	if readErr == nil {
		t.readsSince = time.Time{}
	} else if t.readsSince.IsZero() {
		t.readsSince = began
	}
	t.noteCreates(createErr)
}

// ReadsFailFor returns for how long the periodic reads have been failing, or 0.
func (t *Outage) ReadsFailFor() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.readErr == nil {
		return 0
	}
	return time.Since(t.readsSince)
}

func (t *Outage) noteCreates(err error) {
	if err == nil {
		t.createsSince = time.Time{}
	} else if t.createsSince.IsZero() {
		t.createsSince = time.Now().Add(-OutageAfter)
	}
}

// Current returns the cause of the outage, or nil if there is none. The outage began no later than since.
// createErr is the bucket's CreateFailure.
func (t *Outage) Current(createErr error) (since time.Time, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noteCreates(createErr)
	readsFail := t.readErr != nil && time.Since(t.readsSince) >= OutageAfter
	if !readsFail {
		return t.createsSince, createErr
	}
	since = t.readsSince
	if createErr != nil && t.createsSince.Before(since) {
		since = t.createsSince
	}
	return since, cmp.Or(createErr, t.readErr)
}
