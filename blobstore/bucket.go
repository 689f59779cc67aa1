package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/blobstore/link"
)

// Bucket adds retries, limits and known outcomes to an object store. The package comment has its guarantees. Its
// methods may be called concurrently.
type Bucket struct {
	raw     Raw
	url     string
	opts    Options
	metrics *metrics
	failing *failingCreates
	contact *contact
	// condition tests the store again after Probe.
	condition *conditionWatch
	unsorted  bool // see Place.Unsorted

	// Stores throttle writes and reads by different rules.
	writes, reads *limiter
	hedges        *hedges // nil: none

	link      link.Link
	readSizes *readSizes
}

// New makes a bucket over any store. The bucket owns raw from then on: Close
// closes it.
func New(raw Raw, opts Options) *Bucket {
	opts = opts.withDefaults()
	if _, directory := raw.(*filebucket.Bucket); directory {
		opts = opts.forLocalStore()
	}
	m := newMetrics(opts.Registerer)
	b := &Bucket{raw: raw, opts: opts, metrics: m, writes: m.limiter("writes"), reads: m.limiter("reads")}
	b.writes.background = m.limiter("background_writes")
	b.reads.background = m.limiter("background_reads")
	b.failing = &failingCreates{calls: make(map[*attempts]failingCreate)}
	b.contact = new(contact)
	b.condition = new(conditionWatch)
	b.hedges = newHedges(opts.HedgePercent)
	b.readSizes = newReadSizes()
	if !opts.local {
		b.link = link.New(m.link("up"), m.link("down"))
	}
	return b
}

// Place says where a store is.
type Place struct {
	URL    string // without secrets
	Prefix string // of all keys; it is hidden from the caller
	Local  bool   // the store is a directory or memory
	// Unsorted makes Probe and List fail at once. A listing of few keys could be sorted by chance, and a caller that
	// stops early would take the wrong key for the first.
	Unsorted bool
}

// NewAt is [New] for a store that a driver has opened.
func NewAt(raw Raw, at Place, opts Options) *Bucket {
	if at.Local {
		opts = opts.forLocalStore()
	}
	if at.Prefix != "" {
		raw = prefixed{raw, at.Prefix}
	}
	b := New(raw, opts)
	b.url = at.URL
	b.unsorted = at.Unsorted
	return b
}

// Background returns a view of the bucket for work that no client waits for. It has its own limits of requests in
// flight, so that a request of b never queues behind a background request. Whenever the store throttles b, those limits
// drop to one request. On a full link it gets a sixteenth. The view does not hedge. It shares the store and the metrics with b, and is closed with b.
func (b *Bucket) Background() *Bucket {
	if b.isBackground() {
		return b
	}
	view := *b
	view.writes, view.reads = b.writes.background, b.reads.background
	view.hedges = nil
	return &view
}

func (b *Bucket) isBackground() bool { return b.writes.background == nil }

// Through returns a view of the bucket that sends each attempt to wrap(b.Raw()). It shares the limits and the metrics
// with b, and is closed with b.
func (b *Bucket) Through(wrap func(Raw) Raw) *Bucket {
	view := *b
	view.raw = wrap(b.raw)
	return &view
}

// limiter returns the limiter of an operation. Listings use none: their consumer may make requests between two keys,
// and would deadlock.
func (b *Bucket) limiter(o op) *limiter {
	if o == opRead {
		return b.reads
	}
	return b.writes
}

// URL is what the bucket was opened with, without passwords and keys; empty for
// a bucket made by [New].
func (b *Bucket) URL() string { return b.url }

// Raw returns the underlying store, where each call is one attempt without limits or metrics. It is for tests, and for
// code that examines the store itself, such as package doctor. It is closed with the bucket.
func (b *Bucket) Raw() Raw { return b.raw }

// Delete removes an object. It is no error if there is none. On return the deletion is durable, on file:// too.
// Depending on the store, other clients' reads and listings may see the object a moment longer.
func (b *Bucket) Delete(ctx context.Context, key string) error {
	if err := filebucket.CheckKey(key); err != nil {
		return err
	}
	var writes keyWrites
	err := b.bounded(ctx, opDelete, key, link.Request{}, func(ctx context.Context, _ *link.Transfer) (int64, error) {
		return 0, writes.send(func() error { return b.raw.Delete(ctx, key) })
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Close closes the store. Calls under way may fail. It may be called again.
func (b *Bucket) Close() error {
	b.condition.stop()
	if err := b.raw.Close(); err != nil {
		return fmt.Errorf("close bucket: %w", err)
	}
	return nil
}
