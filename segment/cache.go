package segment

import (
	"cmp"
	"container/list"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Cache holds slices of fragments and indexes in memory, up to a number of
// bytes. The oldest entry is evicted first, except that fragments at the tail of
// a chain and indexes each have a protected share, so that a catch-up read cannot
// evict them. A share that is not in use is free for any entry. Decoded index blocks
// beyond a sixth of the cache go before all others, and so do the slices of packs that were
// read in passing. Safe for concurrent use.
type Cache struct {
	bytesMax int64

	mu      sync.Mutex
	closed  bool
	bytes   int64
	entries map[cacheKey]*list.Element
	queues  [classes]queue
	clock   uint64 // orders the entries of different queues
	hits    uint64
	misses  uint64
}

// class says which share of the cache protects an entry.
type class int

const (
	classScan  class = iota // read from the store; not protected
	classTail               // just written, or read at the end of an open chain
	classIndex              // apart from classTail, because a catch-up read loads many
	classBlock              // decoded from a block in classIndex, which takes a tenth of the memory; not protected
	classPass               // a slice of a pack that ScanSlices has read; not protected
	classes
)

// protectedSixths is each class's share of the cache. With the default size, the tail's
// holds a full window of fragments. One sixth is always left for catch-up readers to
// share fragments in.
var protectedSixths = [classes]int64{classTail: 4, classIndex: 1}

// protectedFor is the age at which an entry loses its protection. A node that has
// stopped writing then gives the whole cache to catch-up reads.
const protectedFor = 10 * time.Minute

// queue holds the entries of one class.
type queue struct {
	order list.List // of *cached, the newest first
	bytes int64
}

// cacheKey names a fragment, a slice or the steps of a pack, a Part, a directory, an index (by its key), or a block of one.
type cacheKey struct {
	epoch  fragment.Epoch
	n      uint64
	job    fragment.Job // of a pack; packs and fragments are numbered alike
	offset uint32       // of the slice in the pack, where a log may have several
	index  string
	part   checked.Digest // with epoch and offset, of a block
	stored bool           // the block's bytes, and not the decoded block

	length    uint32 // with offset, of a Part
	directory bool
}

func blockKey(e fragment.Epoch, id checked.PartID, b indexstore.Block) cacheKey {
	return cacheKey{epoch: e, part: id.Digest, offset: b.Offset}
}

func keyOf(e fragment.Epoch, row fragment.Row) cacheKey {
	if row.Job.IsZero() {
		return cacheKey{epoch: e, n: row.N}
	}
	return cacheKey{epoch: e, n: row.N, job: row.Job, offset: row.Offset}
}

type cached struct {
	key    cacheKey
	bytes  int64
	slices map[fragment.LogID][]fragment.Batch
	whole  bool // all slices are here
	shared bool // some slices lie in the buffer of a range request, which bytes counts in full
	ranges int  // the range requests that slices came from
	index  *indexstore.Index
	block  []byte // of an index, as it is stored
	steps  fragment.PackSteps
	large  []fragment.Slice // of a directory; see largeSlices

	// Guarded by the cache's mutex.
	class class
	tick  uint64    // the cache's clock when the entry went to the front of its queue
	since time.Time // the time of tick
}

// What the cache needs beside the stored bytes. With an entry or two in each fragment or slice, that is most of its memory.
const (
	cachedBytes      = 512
	cachedSliceBytes = 96
	cachedStateBytes = 128 // of a log in a decoded index
)

// memory is what an entry counts against the limit. It does not change while the entry is in the cache.
func (x *cached) memory() int64 { return x.bytes + cachedBytes + cachedSliceBytes*int64(len(x.slices)) }

// NewCache makes a cache of at most bytesMax bytes. With 0 it holds nothing.
func NewCache(bytesMax int64) *Cache {
	return &Cache{bytesMax: bytesMax, entries: make(map[cacheKey]*list.Element)}
}

// Close frees all entries and ignores later ones, so that a client that outlives its node does not keep the cache in
// memory.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	clear(c.entries)
	c.queues = [classes]queue{}
	c.bytes = 0
}

// put adds a whole fragment.
func (c *Cache) put(e fragment.Epoch, f *fragment.Frozen, class class) {
	c.insert(&cached{key: cacheKey{epoch: e, n: f.Head.N}, bytes: int64(f.Size), whole: true, class: class, slices: slicesOf(f)})
}

func slicesOf(f *fragment.Frozen) map[fragment.LogID][]fragment.Batch {
	all := make(map[fragment.LogID][]fragment.Batch, len(f.Batches))
	for i, s := range f.Directory.Slices {
		all[s.Log] = f.Batches[i]
	}
	return all
}

// putSlice adds one slice of a fragment or a pack.
func (c *Cache) putSlice(k cacheKey, log fragment.LogID, batches []fragment.Batch, bytes int, class class) {
	c.insert(&cached{key: k, bytes: int64(bytes), ranges: 1, class: class,
		slices: map[fragment.LogID][]fragment.Batch{log: batches}})
}

func (c *Cache) putIndex(key cacheKey, x indexstore.Index, bytes int) {
	decoded := 4 * int64(bytes) // the rows are about four times their encoding
	if x.Whole != nil {
		decoded += cachedStateBytes * int64(len(x.Whole.States))
	}
	class := classIndex
	if key.index == "" {
		class = classBlock
	}
	c.insert(&cached{key: key, bytes: decoded, index: &x, class: class})
}

func (c *Cache) insert(x *cached) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.entries[x.key]; ok {
		have := e.Value.(*cached)
		if have.whole && !x.whole && x.index == nil {
			return
		}
		c.removeLocked(e)
		if have.class == classTail {
			x.class = classTail
		}
		if !x.whole && x.slices != nil { // slices of one fragment add up
			var kept int64
			for log, batches := range have.slices {
				if x.slices[log] == nil {
					x.slices[log] = batches
					kept += batchBytes(batches)
				}
			}
			if have.shared && kept > 0 {
				kept = have.bytes
				x.shared = true
			}
			x.bytes += kept
			x.ranges = have.ranges
			if len(x.slices) > len(have.slices) {
				x.ranges++
			}
		}
	}
	if x.memory() > c.bytesMax || c.closed {
		return
	}
	c.addLocked(x)
	for c.bytes > c.bytesMax {
		c.removeLocked(c.victimLocked(x.since))
	}
}

// protect moves a fragment into the tail's share, if it is here.
func (c *Cache) protect(k cacheKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := c.entries[k]; ok && e.Value.(*cached).class == classScan {
		x := c.removeLocked(e)
		x.class = classTail
		c.addLocked(x)
	}
}

// Drop removes what a read from the store has put here for a row.
func (c *Cache) Drop(e fragment.Epoch, row fragment.Row) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries[keyOf(e, row)]; ok && x.Value.(*cached).class == classScan {
		c.removeLocked(x)
	}
}

// victimLocked returns the oldest entry that is not protected. A class's only entry is
// protected even if it exceeds the share. If all are protected, it returns the oldest.
func (c *Cache) victimLocked(now time.Time) *list.Element {
	for _, class := range [...]class{classPass, classBlock} {
		if q := &c.queues[class]; q.bytes > c.bytesMax/6 && q.order.Len() > 1 {
			return q.order.Back()
		}
	}
	var oldest, unprotected *list.Element
	for class := range classes {
		q := &c.queues[class]
		e := q.order.Back()
		if e == nil {
			continue
		}
		oldest = older(oldest, e)
		over := q.bytes > c.bytesMax/6*protectedSixths[class] && q.order.Len() > 1
		if protectedSixths[class] == 0 || over || now.Sub(e.Value.(*cached).since) > protectedFor {
			unprotected = older(unprotected, e)
		}
	}
	return cmp.Or(unprotected, oldest)
}

// older returns the older of two entries; a may be nil.
func older(a, b *list.Element) *list.Element {
	if a != nil && a.Value.(*cached).tick < b.Value.(*cached).tick {
		return a
	}
	return b
}

func (c *Cache) addLocked(x *cached) {
	q := &c.queues[x.class]
	c.entries[x.key] = q.order.PushFront(x)
	q.bytes += x.memory()
	c.bytes += x.memory()
	c.stampLocked(x)
}

func (c *Cache) stampLocked(x *cached) {
	c.clock++
	x.tick, x.since = c.clock, time.Now()
}

func batchBytes(batches []fragment.Batch) int64 {
	var n int64
	for _, b := range batches {
		n += int64(b.Len())
	}
	return n
}

func (c *Cache) removeLocked(e *list.Element) *cached {
	x := e.Value.(*cached)
	q := &c.queues[x.class]
	q.order.Remove(e)
	delete(c.entries, x.key)
	q.bytes -= x.memory()
	c.bytes -= x.memory()
	return x
}

// Row returns the batches of an index row, or nil if they are not cached.
func (c *Cache) Row(e fragment.Epoch, k Stay, row fragment.Row) []fragment.Batch {
	if x := c.get(keyOf(e, row)); x != nil && !row.Lost {
		return x.slices[k.Log]
	}
	return nil
}

// Slice returns a log's slice of a fragment, nil if it is not here.
func (c *Cache) Slice(e fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch {
	batches, _ := c.slice(e, n, log)
	return batches
}

// slice returns a log's slice of a fragment. near means that only other slices of the fragment were read, so it is
// worth reading the whole fragment.
func (c *Cache) slice(e fragment.Epoch, n uint64, log fragment.LogID) (batches []fragment.Batch, near bool) {
	x := c.get(cacheKey{epoch: e, n: n})
	if x == nil {
		return nil, false
	}
	fromFeed := !x.whole && x.ranges == 0
	return x.slices[log], x.slices[log] == nil && !fromFeed
}

// Peek is Slice for background work. It does not count as a look-up, and keeps nothing from being evicted.
func (c *Cache) Peek(e fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch {
	if x := c.peek(e, n); x != nil {
		return x.slices[log]
	}
	return nil
}

// peek returns what is here of a fragment, without counting as a look-up.
func (c *Cache) peek(e fragment.Epoch, n uint64) *cached {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x, ok := c.entries[cacheKey{epoch: e, n: n}]; ok {
		return x.Value.(*cached)
	}
	return nil
}

// has reports whether an entry is here. That does not count as a use.
func (c *Cache) has(key cacheKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key] != nil
}

func (c *Cache) index(key cacheKey) (indexstore.Index, bool) {
	if x := c.get(key); x != nil {
		return *x.index, true
	}
	return indexstore.Index{}, false
}

func (c *Cache) get(k cacheKey) *cached {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.touchLocked(k)
	if x == nil {
		c.misses++
	} else {
		c.hits++
	}
	return x
}

// Holds reports whether Row would find a row's batches. It keeps them from being evicted soon, but
// does not count as a look-up.
func (c *Cache) Holds(e fragment.Epoch, k Stay, row fragment.Row) bool {
	x := c.touch(keyOf(e, row))
	return x != nil && !row.Lost && x.slices[k.Log] != nil
}

// touch is get without counting as a look-up.
func (c *Cache) touch(k cacheKey) *cached {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.touchLocked(k)
}

func (c *Cache) touchLocked(k cacheKey) *cached {
	e, ok := c.entries[k]
	if !ok {
		return nil
	}
	x := e.Value.(*cached)
	// The tail stays in the order of its arrival. Otherwise a catch-up read that
	// reaches it would make its old fragments outlast the newest.
	if x.class != classTail {
		c.queues[x.class].order.MoveToFront(e)
		c.stampLocked(x)
	}
	return x
}

// Stats returns the numbers of hits and misses, and the bytes held.
func (c *Cache) Stats() (hits, misses uint64, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hits, c.misses, c.bytes
}
