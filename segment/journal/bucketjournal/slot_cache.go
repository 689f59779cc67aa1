package bucketjournal

import (
	"sync"

	"github.com/wpd-io/wpd/segment/journal"
)

// slotCache keeps the records of a chain's undamaged slots in one bucket. A slot never changes, so the seal of a
// start need not read again what Require has read. A nil slotCache keeps nothing. Safe for concurrent use.
type slotCache struct {
	mu    sync.Mutex
	slots map[uint64][]journal.Record
}

func (c *slotCache) get(n uint64) (_ []journal.Record, ok bool) {
	if c == nil {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	records, ok := c.slots[n]
	return records, ok
}

func (c *slotCache) put(n uint64, records []journal.Record) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots[n] = records
}

// cacheSlots makes the Set keep the slots of a chain that it reads from now on, until ForgetSlots.
func (s *Set) cacheSlots(name chainName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.buckets {
		b.caches[name] = &slotCache{slots: make(map[uint64][]journal.Record)}
	}
}

// ForgetSlots frees the slots that Require has kept for a seal.
func (s *Set) ForgetSlots() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.buckets {
		clear(b.caches)
	}
}

// cacheOf returns a chain's cache for a bucket, which is nil except during a start.
func (s *Set) cacheOf(b *bucket, name chainName) *slotCache {
	s.mu.Lock()
	defer s.mu.Unlock()
	return b.caches[name]
}
