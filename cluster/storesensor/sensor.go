// Package storesensor finds out whether a node is slow to reach its bucket. [Watched] times the
// requests that the node makes anyway, and [Trial] makes those of a check.
package storesensor

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/base/waits"
)

// remembered is how long a call counts after it has ended. It spans several renewals of a lease.
const remembered = time.Second

const (
	// loadRate is the bytes a second from which load explains a delay. A check demands no more of a link.
	loadRate = health.CheckBytes
	// loadLasts is how long a load counts after its bytes have stopped. It spans the upload of a large entry at loadRate.
	loadLasts = 3 * time.Second
)

// Watched is a bucket that times its creates and reads, with their retries and their waits for the
// limit of requests. Reads count because a node must read before it can attach a log or seal a chain.
// Safe for concurrent use.
type Watched struct {
	*blobstore.Bucket
	creates, reads calls
	stored, read   atomic.Int64 // the bytes of the calls that have succeeded

	mu          sync.Mutex // guards large, largeStored, creates and reads, except for their trackers
	large       map[*largeCreate]struct{}
	largeStored time.Time // when a large create last succeeded
}

// calls are the creates, or the reads.
type calls struct {
	running  waits.Tracker
	answered time.Time // when the store last answered one
	// ended has the calls that no later one has outlasted, so the first is the oldest and the longest.
	// They all ended within remembered of the last.
	ended []call
	load  load
}

// load follows a count of bytes, and tells whether it grows at loadRate.
type load struct {
	bytes int64
	seen  time.Time
	until time.Time // when a link of loadRate would have carried the bytes
}

func (l *load) observe(bytes int64, now time.Time) (loaded bool) {
	takes := time.Duration(float64(bytes-l.bytes) / loadRate * float64(time.Second))
	left := max(l.until.Sub(l.seen), 0) + takes
	l.until = now.Add(min(left-now.Sub(l.seen), loadLasts))
	l.bytes = bytes
	l.seen = now
	return l.until.After(now)
}

// stalledLocked returns how long calls have been waiting without any of them getting an answer.
func (c *calls) stalledLocked() time.Duration { return min(c.running.Oldest(), time.Since(c.answered)) }

type call struct {
	ended time.Time
	took  time.Duration
}

// Watch returns a view of b.
func Watch(b *blobstore.Bucket) *Watched {
	return &Watched{Bucket: b, large: make(map[*largeCreate]struct{})}
}

// Create is [blobstore.Bucket.Create].
func (w *Watched) Create(ctx context.Context, key string, parts ...[]byte) (err error) {
	bytes := blobstore.Size(parts)
	if bytes > health.TrialBytes {
		end := w.trackLarge(bytes)
		defer func() { end(err == nil) }()
	}
	op := w.creates.running.Begin()
	err = w.Bucket.Create(ctx, key, parts...)
	w.end(&w.creates, op, err)
	if err == nil {
		w.stored.Add(bytes)
	}
	return err
}

// ReadRange is [blobstore.Bucket.ReadRange].
func (w *Watched) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return w.Read(ctx, storecall.Read{Key: key, Offset: offset, Length: length})
}

// Read is [blobstore.Bucket.Read].
func (w *Watched) Read(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	op := w.reads.running.Begin()
	data, size, err := w.Bucket.Read(ctx, r)
	w.end(&w.reads, op, err)
	w.read.Add(int64(len(data)))
	return data, size, err
}

func (w *Watched) end(c *calls, op waits.Operation, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := op.End()
	now := time.Now()
	if err == nil || errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
		c.answered = now
	}
	c.forgetLocked(now)
	keep := len(c.ended)
	for keep > 0 && c.ended[keep-1].took <= took {
		keep--
	}
	c.ended = append(c.ended[:keep], call{ended: now, took: took})
}

func (c *calls) forgetLocked(now time.Time) {
	for len(c.ended) > 0 && now.Sub(c.ended[0].ended) > remembered {
		c.ended = c.ended[1:]
	}
}

func (c *calls) delayLocked() time.Duration {
	c.forgetLocked(time.Now())
	if len(c.ended) == 0 {
		return c.running.Oldest()
	}
	return max(c.running.Oldest(), c.ended[0].took)
}

// Delay returns the age of the oldest call that has not returned, or the duration of one that
// returned within the last second if that is longer.
func (w *Watched) Delay() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(w.creates.delayLocked(), w.reads.delayLocked())
}

// DelayWithoutLoad is Delay without the creates while they store loadRate, and without the reads while that much arrives.
// Bytes that were only sent do not count, because uploads that hang send some too. It measures the rates between its calls.
func (w *Watched) DelayWithoutLoad() (delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.creates.load.observe(w.stored.Load(), now) {
		delay = w.creates.delayLocked()
	}
	arrived := cmp.Or(w.Link().Down.State().Moved, w.read.Load())
	if !w.reads.load.observe(arrived, now) {
		delay = max(delay, w.reads.delayLocked())
	}
	return delay
}

// Stalled returns how long creates, or reads, have been waiting without one of them getting an answer. Unlike Delay,
// it stays short while calls queue for a full link.
func (w *Watched) Stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(w.creates.stalledLocked(), w.reads.stalledLocked())
}

// Traffic returns the bytes of the node's work so far. Moved includes the other views of the bucket, such as that of
// compaction. If the driver reports no progress, it has only the calls of this view that have ended.
func (w *Watched) Traffic() health.Traffic {
	directions := w.Link()
	up := directions.Up.State()
	reported := up.Moved + directions.Down.State().Moved
	stored := w.stored.Load()
	return health.Traffic{Moved: cmp.Or(reported, stored+w.read.Load()), JustSent: up.JustSent, Stored: stored}
}
