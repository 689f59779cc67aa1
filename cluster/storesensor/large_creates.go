package storesensor

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
)

// stuckAfter is the age at which a create counts as stuck although no attempt has failed, and other large creates
// succeed. It is long, because the link may merely be full, and a trial would add to its load.
const stuckAfter = 30 * time.Second

// largeCreate is a running create that is larger than the writes of a check.
type largeCreate struct {
	bytes   int64
	began   time.Time
	running context.Context // ends when the call returns
}

// trackLarge remembers a create until end is called.
func (w *Watched) trackLarge(bytes int64) (end func(stored bool)) {
	running, cancel := context.WithCancel(context.Background())
	c := &largeCreate{bytes: bytes, began: time.Now(), running: running}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.large[c] = struct{}{}
	return func(stored bool) {
		cancel()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.large, c)
		if stored {
			w.largeStored = time.Now()
		}
	}
}

// stuckCreate returns the largest of the large creates that are stuck, or nil.
func (w *Watched) stuckCreate() (largest *largeCreate) {
	failing := w.CreateFailure() != nil
	w.mu.Lock()
	defer w.mu.Unlock()
	age := stuckAfter
	// A create that hangs need not fail: the bytes of its hedges can keep an attempt from timing out.
	if failing || time.Since(w.largeStored) >= health.OutageAfter {
		age = health.OutageAfter
	}
	for c := range w.large {
		larger := largest == nil || c.bytes > largest.bytes
		if larger && time.Since(c.began) >= age {
			largest = c
		}
	}
	return largest
}
