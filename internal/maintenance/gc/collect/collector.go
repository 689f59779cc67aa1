package collect

import (
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/segment/checked"
)

const (
	// searchEvery is the pause between two searches for strays: dead objects that no change of the
	// metadata points to. Only a paused writer, a late request or a compactor that has failed leaves those.
	searchEvery = 24 * time.Hour
	// searchRecords bounds the records of a stateless node that one step of a search reads.
	searchRecords = 128
	// pageKeys is how many keys one request of a listing returns on most stores.
	pageKeys = 1000
	// cachedMax bounds the ids in an indexCache. That is enough for a bucket that is searched often.
	cachedMax = 1 << 15
)

// searchKeys is after how many keys a search stops at the next chain, until the next sweep. Only tests change it.
var searchKeys = 1 << 20

// Collector sweeps one bucket repeatedly, and remembers enough that a sweep's requests follow what
// has changed. What it remembers never condemns a fragment or a pack: each such deletion rests on reads of
// the same sweep. The zero value is ready. One sweep may run at a time.
type Collector struct {
	Guard *Guard // nil: Sweep reads no replacements

	cache     indexCache
	permanent keySet // keys of gaps, seals and fences that a state showed to be dead

	point checkpoint.ID                // the last state whose garbage was all deleted
	swept map[fragment.Epoch]chainMark // in that state; nil: there is none
	// unfinished has the chains that swept lacks because their garbage is kept; see check.since.
	unfinished map[fragment.Epoch]fragment.Job
	listAll    bool // see SearchAll

	intactBases map[fragment.LogID]time.Time // when each was last read; only those in use
	seenBases   map[fragment.LogID]seenBase

	search   search    // the one under way
	searched time.Time // when the last one ended
	kept     int       // how many objects it left
}

// search is how far a listing of the whole bucket has come.
type search struct {
	after string // the last key that was judged; "": it has not begun
	kept  int
}

// Point returns the last state whose garbage the collector knows to be deleted; zero if there is none.
func (c *Collector) Point() checkpoint.ID { return c.point }

// Resume tells the collector that the garbage of s is deleted. If that is wrong, it stays until a search finds it.
func (c *Collector) Resume(s *fsm.State) {
	c.point = checkpoint.Of(s)
	c.swept = make(map[fragment.Epoch]chainMark)
	c.unfinished = nil
	c.listAll = false
	var named indexCache
	for x := range s.Chains() {
		c.swept[x.Epoch] = markOf(x)
		for _, ref := range indexesOf(x) {
			if ids, ok := c.cache.needed[ref]; ok {
				named.putNeeded(ref, ids)
			}
			if ids, ok := c.cache.parts[ref]; ok {
				named.putParts(ref, ids)
			}
		}
	}
	c.cache = named
}

// SearchAll makes the next sweep list the whole bucket.
func (c *Collector) SearchAll() {
	c.listAll = true
}

// searchDue reports whether a sweep looks for strays. An eager one does whenever that takes few requests.
func (c *Collector) searchDue(eager bool) bool {
	return c.search.after != "" || time.Since(c.searched) >= searchEvery || eager && c.kept < pageKeys
}

// advance records how far a search has come without errors.
func (c *Collector) advance(s search) {
	c.search = s
	if s.after == "" {
		c.searched, c.kept = time.Now(), s.kept
		c.search = search{}
	}
}

// indexCache remembers what some indexes name, up to cachedMax ids.
type indexCache struct {
	needed map[fragment.IndexRef][]fragment.ObjectID // by compacted index: the objects that it keeps
	parts  map[fragment.IndexRef][]checked.PartID    // by any index
	ids    int
}

// admit reports whether an entry with so many ids fits, and counts it then.
func (c *indexCache) admit(ids int) bool {
	const entryCost = 4 // of the key, in ids
	if c.ids+entryCost+ids > cachedMax {
		return false
	}
	if c.needed == nil {
		c.needed = make(map[fragment.IndexRef][]fragment.ObjectID)
		c.parts = make(map[fragment.IndexRef][]checked.PartID)
	}
	c.ids += entryCost + ids
	return true
}

func (c *indexCache) putNeeded(ref fragment.IndexRef, ids []fragment.ObjectID) {
	if _, known := c.needed[ref]; !known && c.admit(len(ids)) {
		c.needed[ref] = ids
	}
}

func (c *indexCache) putParts(ref fragment.IndexRef, ids []checked.PartID) {
	if _, known := c.parts[ref]; !known && c.admit(len(ids)) {
		c.parts[ref] = ids
	}
}

// keySet is a set of objects' keys. The zero value is empty. It is safe for concurrent use.
type keySet struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (s *keySet) add(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys = make(map[string]bool)
	}
	s.keys[key] = true
}

func (s *keySet) has(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keys[key]
}
