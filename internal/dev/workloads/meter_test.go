package workloads

import (
	"context"
	"iter"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster"
)

// An account says who made a request, and to which bucket.
type account int

const (
	byNodes      account = iota // to the main bucket
	byReplay                    // the nodes' GETs of entries and indexes during a trace, those of background jobs included
	toJournals                  // to the journal buckets
	backupSource                // by a backup, to the main bucket
	backupTarget
	toKeyStore
	accounts
)

var accountNames = [accounts]string{"nodes", "timed reads", "journal buckets", "backup source", "backup target", "key store"}

// A kind is a kind of object.
type kind int

const (
	chains kind = iota
	indexes
	packs
	packIndexes
	checkpoints
	metadata
	otherKind
	kinds
)

var kindNames = [kinds]string{"chains/", "index/", "packs/", "packs/ index", "checkpoints", "metadata/", "other"}

func kindOf(key string) kind {
	folder, name, _ := strings.Cut(key, "/")
	switch folder {
	case "chains":
		return chains
	case "index":
		return indexes
	case "packs":
		if strings.Contains(name, "-index") {
			return packIndexes
		}
		return packs
	case "checkpoints", "checkpoint-parts", "interim":
		return checkpoints
	case "metadata":
		return metadata
	}
	return otherKind
}

// hasLogData reports whether the objects hold entries or say where entries are.
func (k kind) hasLogData() bool { return k <= packIndexes }

type method int

const (
	put method = iota
	get
	getHeader // the collector reads a fragment's header before it deletes the fragment
	list      // one page
	remove
	methods
)

var methodNames = [methods]string{"PUT", "GET", "GET header", "LIST", "DELETE"}

type count struct{ requests, bytes int64 }

// A tally counts requests, with retries and hedges.
type tally [accounts][kinds][methods]count

// A cell is one count of a tally.
type cell struct {
	account account
	kind    kind
	method  method
}

func (t *tally) at(c cell) *count { return &t[c.account][c.kind][c.method] }

// cells yields all cells of a tally.
func cells(yield func(cell) bool) {
	for a := range accounts {
		for k := range kinds {
			for m := range methods {
				if !yield(cell{a, k, m}) {
					return
				}
			}
		}
	}
}

func (t tally) minus(earlier tally) tally {
	for c := range cells {
		t.at(c).requests -= earlier.at(c).requests
		t.at(c).bytes -= earlier.at(c).bytes
	}
	return t
}

// A trace describes the nodes' GETs of entries and indexes during one measurement.
type trace struct {
	gets    int
	bytes   int64
	repeats int // GETs of a range that was requested before; hedges and retries are among them
	// roundTrips is the length of the longest series of GETs in which each began after the previous one had ended.
	roundTrips int
	byKind     [kinds]int
	objects    map[string]bool
	ranges     map[byteRange]bool
}

type byteRange struct {
	key            string
	offset, length int64
}

// A meter counts the requests of all connections.
type meter struct {
	mu    sync.Mutex
	tally tally
	trace *trace // nil between measurements
}

func (m *meter) total() tally {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tally
}

func (m *meter) add(c cell, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tally.at(c).requests++
	m.tally.at(c).bytes += int64(bytes)
}

func (m *meter) startTrace() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trace = &trace{objects: make(map[string]bool), ranges: make(map[byteRange]bool)}
}

func (m *meter) stopTrace() trace {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := *m.trace
	m.trace = nil
	return t
}

// beginGet counts a GET. The caller must call end when the GET has ended.
func (m *meter) beginGet(c cell, r byteRange) (end func(bytes int)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.trace
	traced := t != nil && c.account == byNodes && c.method == get && c.kind.hasLogData()
	if !traced {
		return func(bytes int) { m.add(c, bytes) }
	}

	c.account = byReplay
	t.gets++
	t.byKind[c.kind]++
	if t.ranges[r] {
		t.repeats++
	}
	t.ranges[r] = true
	t.objects[r.key] = true
	roundTrip := t.roundTrips + 1
	return func(bytes int) {
		m.add(c, bytes)
		m.mu.Lock()
		defer m.mu.Unlock()
		t.bytes += int64(bytes)
		t.roundTrips = max(t.roundTrips, roundTrip)
	}
}

// backupKey marks the context of a backup, which reads the main bucket through a node's connection.
type backupKey struct{}

// A connection is the way of one process to one bucket. It implements blobstore.Raw.
type connection struct {
	store   blobstore.Raw
	meter   *meter
	account account
	killed  *atomic.Bool // the process sends no more requests, and gets no more responses
}

func (c *connection) cell(ctx context.Context, key string, m method) cell {
	if c.account == byNodes && ctx.Value(backupKey{}) != nil {
		return cell{backupSource, kindOf(key), m}
	}
	return cell{c.account, kindOf(key), m}
}

// response returns what the process sees of a request's result.
func (c *connection) response(err error) error {
	if c.killed.Load() {
		return testcluster.ErrCut
	}
	return err
}

func (c *connection) Create(ctx context.Context, key string, parts [][]byte) error {
	if c.killed.Load() {
		return testcluster.ErrCut
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	c.meter.add(c.cell(ctx, key, put), size)
	return c.response(c.store.Create(ctx, key, parts))
}

func (c *connection) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if c.killed.Load() {
		return nil, 0, testcluster.ErrCut
	}
	at := c.cell(ctx, key, get)
	if at.kind == chains && offset == 0 && length == fragment.HeadLen {
		at.method = getHeader
	}
	end := c.meter.beginGet(at, byteRange{key, offset, length})
	data, size, err := c.store.ReadRange(ctx, key, offset, length)
	end(len(data))
	return data, size, c.response(err)
}

func (c *connection) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if c.killed.Load() {
			yield("", testcluster.ErrCut)
			return
		}
		at := c.cell(ctx, prefix, list)
		c.meter.add(at, 0)
		for key, err := range c.store.List(ctx, prefix, after) {
			if err := c.response(err); err != nil {
				yield("", err)
				return
			}
			if !yield(key, nil) {
				return
			}
			if key == "" { // the model begins another page
				c.meter.add(at, 0)
			}
		}
	}
}

func (c *connection) Delete(ctx context.Context, key string) error {
	if c.killed.Load() {
		return testcluster.ErrCut
	}
	c.meter.add(c.cell(ctx, key, remove), 0)
	return c.response(c.store.Delete(ctx, key))
}

// Close does nothing, because the store outlives the process.
func (c *connection) Close() error { return nil }
