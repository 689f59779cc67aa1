// Package storesensor finds out whether a node is slow to reach its bucket. [Watched] times the
// requests that the node makes anyway, and [Trial] makes one when a check asks for it.
package storesensor

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/waits"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
)

// remembered is how long a call counts after it has ended. It spans several renewals of a lease.
const remembered = time.Second

// Watched is a bucket that times its creates and reads, with their retries and their waits for the
// limit of requests. Reads count because a node must read before it can attach a log or seal a chain.
// Safe for concurrent use.
type Watched struct {
	*blobcore.Bucket
	running waits.Tracker

	mu sync.Mutex
	// ended has the calls that no later one has outlasted, so the first is the oldest and the longest.
	// They all ended within remembered of the last.
	ended []call
}

type call struct {
	ended time.Time
	took  time.Duration
}

// Watch returns a view of b.
func Watch(b *blobcore.Bucket) *Watched { return &Watched{Bucket: b} }

// Create is [blobcore.Bucket.Create].
func (w *Watched) Create(ctx context.Context, key string, parts ...[]byte) error {
	defer w.end(w.running.Begin())
	return w.Bucket.Create(ctx, key, parts...)
}

// ReadRange is [blobcore.Bucket.ReadRange].
func (w *Watched) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	defer w.end(w.running.Begin())
	return w.Bucket.ReadRange(ctx, key, offset, length)
}

// ReadArriving is [blobcore.Bucket.ReadArriving].
func (w *Watched) ReadArriving(ctx context.Context, key string, offset, length int64, seen func(data []byte)) ([]byte, int64, error) {
	defer w.end(w.running.Begin())
	return w.Bucket.ReadArriving(ctx, key, offset, length, seen)
}

func (w *Watched) end(op waits.Operation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := op.End()
	now := time.Now()
	w.forgetLocked(now)
	keep := len(w.ended)
	for keep > 0 && w.ended[keep-1].took <= took {
		keep--
	}
	w.ended = append(w.ended[:keep], call{ended: now, took: took})
}

func (w *Watched) forgetLocked(now time.Time) {
	for len(w.ended) > 0 && now.Sub(w.ended[0].ended) > remembered {
		w.ended = w.ended[1:]
	}
}

// Delay returns the age of the oldest call that has not returned, or the duration of one that
// returned within the last second if that is longer.
func (w *Watched) Delay() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forgetLocked(time.Now())
	delay := w.running.Oldest()
	if len(w.ended) > 0 {
		delay = max(delay, w.ended[0].took)
	}
	return delay
}
