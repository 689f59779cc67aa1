// MERGED Package bucketmeter counts a node's requests to its journal buckets, for their cost and their metrics.

package bucketjournal

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
)

// failingAfter is how long all requests must have failed before a Meter reports that.
const failingAfter = 10 * time.Second

// MeterCounts are the attempts at one bucket, with retries and hedges.
type MeterCounts struct {
	blobstore.Requests
	CreatedBytes uint64
	CreateTime   time.Duration // of all attempts together
}

// Meter counts the requests to one bucket. It is safe for concurrent use.
type Meter struct {
	URL string // without secrets

	mu           sync.Mutex
	counts       MeterCounts
	failingSince time.Time // zero if the last attempt was answered
	failure      error
}

// Watch returns a view of a bucket whose requests the Meter counts.
func (m *Meter) Watch(b *blobstore.Bucket) *blobstore.Bucket {
	return b.Through(func(raw blobstore.Raw) blobstore.Raw { return metered{raw, m} })
}

// Counts returns the attempts that have ended.
func (m *Meter) Counts() MeterCounts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts
}

// Failure returns the last error of a bucket whose requests keep failing; otherwise nil. An idle node has
// no chain that would notice such a bucket, but its sweeps make requests.
func (m *Meter) Failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failure
}

// record counts an attempt with count, and notes its outcome.
func (m *Meter) record(ctx context.Context, err error, count func(*MeterCounts)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	count(&m.counts)
	switch {
	case err == nil || errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist):
		m.failingSince = time.Time{}
		m.failure = nil
	case errors.Is(context.Cause(ctx), context.Canceled): // by the caller, which says nothing about the bucket
	case m.failingSince.IsZero():
		m.failingSince = time.Now()
	case time.Since(m.failingSince) >= failingAfter:
		m.failure = err
	}
}

type metered struct {
	blobstore.Raw
	meter *Meter
}

func (s metered) Create(ctx context.Context, key string, parts [][]byte) error {
	began := time.Now()
	err := s.Raw.Create(ctx, key, parts)
	s.meter.record(ctx, err, func(c *MeterCounts) {
		c.Create++
		c.CreatedBytes += uint64(blobstore.Size(parts))
		c.CreateTime += time.Since(began)
	})
	return err
}

func (s metered) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Raw.ReadRange(ctx, key, offset, length)
	s.meter.record(ctx, err, func(c *MeterCounts) { c.Read++ })
	return data, size, err
}

func (s metered) Delete(ctx context.Context, key string) error {
	err := s.Raw.Delete(ctx, key)
	s.meter.record(ctx, err, func(c *MeterCounts) { c.Delete++ })
	return err
}

func (s metered) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var last error
		for key, err := range s.Raw.List(ctx, prefix, after) {
			last = err
			if !yield(key, err) {
				break
			}
		}
		s.meter.record(ctx, last, func(c *MeterCounts) { c.List++ })
	}
}
