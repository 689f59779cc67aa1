package kafka

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records"
)

// readerLinger is how long a connection keeps a stream that its client does not continue.
const readerLinger = 5 * time.Second

// readerBytes stands for a kept stream and the slices that it has looked up. The log service counts
// the slices that are in memory.
const readerBytes = 5 << 10

// plannedStream is a stream of this node's log service.
type plannedStream struct {
	api.Stream
	logservice.Planner
}

// partitionReader reads one log for one connection.
type partitionReader struct {
	h     *fetchHandler
	owner *keptReaders
	log   fragment.LogID
	next  fragment.LSN
	end   fragment.LSN // where the stream stops; 0: at the tail

	committed bool

	stream *plannedStream       // nil: not opened yet
	slice  logservice.NextSlice // as of the last plan
	ended  bool
	err    error

	// Of the last chunk.
	batches  []fragment.Batch // from the one that holds next
	to, tail fragment.LSN

	used   time.Time
	memory listenerbudget.Hold // readerBytes, if the reader may be kept between fetches
}

func (r *partitionReader) open(ctx context.Context) {
	stream, err := r.h.logs.Read(ctx, api.ReadRequest{Log: r.log, From: api.FromLSN, Value: uint64(r.next), To: r.end, Uncommitted: !r.committed})
	r.err = err
	if err != nil {
		return
	}
	planner, _ := stream.(logservice.Planner)
	if planner == nil {
		_ = stream.Close() // it only frees
		r.err = fmt.Errorf("a stream of type %T cannot serve Kafka clients", stream)
		return
	}
	r.stream = &plannedStream{stream, planner}
}

// done reports whether the reader has reached the tail that it knows.
func (r *partitionReader) done() bool { return r.ended || r.tail != 0 && r.next >= r.tail }

// plan gives up the last chunk, and tells the log service what the reader reads next. It reports
// whether peek can return without fetching from the bucket.
func (r *partitionReader) plan(ctx context.Context) (ready bool) {
	if r.stream == nil && r.err == nil {
		r.open(ctx)
	}
	r.batches = nil
	r.slice = logservice.NextSlice{Ready: true}
	if r.err == nil && !r.done() {
		r.slice = r.stream.Plan(ctx, r.owner, r.next)
	}
	return r.slice.Ready
}

// peek returns the entries from next to the end of their batch. False: see err, or there are none.
// plan must have been called.
func (r *partitionReader) peek(ctx context.Context) (records.Range, bool) {
	if len(r.batches) == 0 && r.err == nil && !r.ended {
		chunk, err := r.stream.Next(ctx)
		r.ended = err == io.EOF
		if !r.ended {
			r.err = err
		}
		r.batches = chunk.Batches
		r.to = chunk.To
		r.tail = max(r.tail, chunk.Tail)
	}
	if len(r.batches) == 0 {
		return records.Range{}, false
	}
	return records.Range{Batch: r.batches[0], From: r.next, To: min(r.batches[0].To(), r.to)}, true
}

func (r *partitionReader) advance(next fragment.LSN) {
	r.next = next
	if next >= r.to {
		r.batches = nil
	} else if next >= r.batches[0].To() {
		r.batches = r.batches[1:]
	}
}

// reserve reports whether there is memory to keep the reader between fetches.
func (r *partitionReader) reserve() bool { return r.reserved() || r.memory.TryTake(readerBytes) }

func (r *partitionReader) reserved() bool { return r.memory.Bytes() > 0 }

func (r *partitionReader) close() {
	r.memory.Release()
	if r.stream != nil {
		_ = r.stream.Close() // it only frees
	}
}

// keptReaders holds a connection's readers between its fetches, so that their prefetching goes on.
// A consumer at the tail has none, and no timer.
type keptReaders struct {
	mu    sync.Mutex
	byLog map[fragment.LogID]*partitionReader
	timer *time.Timer
}

// take returns a reader at the given position, which the caller must pass to keep.
func (k *keptReaders) take(h *fetchHandler, log fragment.LogID, next, first fragment.LSN, committed bool) *partitionReader {
	k.mu.Lock()
	r := k.byLog[log]
	delete(k.byLog, log)
	k.mu.Unlock()
	if r != nil && r.next == next && r.committed == committed && next >= first { // its next slice may have been trimmed since
		return r
	}
	if r != nil {
		r.close()
	}
	return &partitionReader{h: h, owner: k, log: log, next: next, committed: committed, memory: h.kept.HoldValue()}
}

// keep closes a reader unless it has more to read and there is memory for it.
func (k *keptReaders) keep(r *partitionReader) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r.err != nil || r.done() || !r.reserved() || k.byLog[r.log] != nil {
		r.close()
		return
	}
	r.used = time.Now()
	if k.byLog == nil {
		k.byLog = make(map[fragment.LogID]*partitionReader)
	}
	k.byLog[r.log] = r
	if k.timer == nil {
		k.timer = time.AfterFunc(readerLinger, func() { k.expire(readerLinger) })
	}
}

// expire closes the readers that have been unused for so long.
func (k *keptReaders) expire(unused time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for log, r := range k.byLog {
		if time.Since(r.used) >= unused {
			r.close()
			delete(k.byLog, log)
		}
	}
	if len(k.byLog) > 0 {
		k.timer.Reset(readerLinger)
	} else if k.timer != nil {
		k.timer.Stop()
		k.timer = nil
	}
}

// convertedCache keeps the newest compressed record batches, since the consumers at a tail all
// want the same ones. The entry at an LSN never changes, and log ids are not used again.
// It has no sparse batches, which each cleaning changes.
type convertedCache struct {
	mu    sync.Mutex
	room  int
	byKey map[convertedKey][]byte
	order []convertedKey
}

// convertedLife is how long the cache keeps a batch at most, which may be of a log that is erased.
const convertedLife = 10 * time.Second

type convertedKey struct {
	log      fragment.LogID
	from, to fragment.LSN
}

func (c *convertedCache) get(key convertedKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byKey[key]
}

func (c *convertedCache) put(key convertedKey, b []byte) {
	b = bytes.Clone(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] != nil {
		return
	}
	if len(c.order) == 0 {
		time.AfterFunc(convertedLife, func() { c.shrink(math.MaxInt) })
	}
	c.byKey[key] = b
	c.order = append(c.order, key)
	c.room -= len(b) + elementBytes
	c.shrinkLocked(0)
}

func (c *convertedCache) shrink(room int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shrinkLocked(room)
}

// shrinkLocked drops the oldest batches until there is that much room, or none is left.
func (c *convertedCache) shrinkLocked(room int) {
	for c.room < room && len(c.order) > 0 {
		c.room += len(c.byKey[c.order[0]]) + elementBytes
		delete(c.byKey, c.order[0])
		c.order = c.order[1:]
	}
}
