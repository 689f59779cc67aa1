package compaction

import (
	"maps"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// uncutSlicesMax bounds an Uncut to about 16 MiB.
const uncutSlicesMax = 1 << 16

// Uncut remembers the directories of fragments that are in no cut yet, so that a survey reads only
// those that are new since the last. The zero value is ready, and nil remembers nothing. Safe for
// concurrent use.
type Uncut struct {
	mu     sync.Mutex
	known  map[chainObject]uncutFragment
	slices int
}

type chainObject struct {
	epoch fragment.Epoch
	n     uint64
}

type uncutFragment struct {
	applied uint64
	logs    []fragment.IndexLog // one for each slice
}

func (u *Uncut) get(o chainObject) (f uncutFragment, ok bool) {
	if u == nil {
		return f, false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	f, ok = u.known[o]
	return f, ok
}

func (u *Uncut) put(o chainObject, f uncutFragment) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, ok := u.known[o]; ok || u.slices >= uncutSlicesMax {
		return
	}
	if u.known == nil {
		u.known = make(map[chainObject]uncutFragment)
	}
	u.known[o], u.slices = f, u.slices+len(f.logs)
}

// Prune forgets the fragments that an index covers in s.
func (u *Uncut) Prune(s *fsm.State) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.known, func(o chainObject, f uncutFragment) bool {
		c, ok := s.Chain(o.epoch)
		if ok && c.State != fsm.ChainSealed && (len(c.Cuts) == 0 || c.Cuts[len(c.Cuts)-1].To <= o.n) {
			return false
		}
		u.slices -= len(f.logs)
		return true
	})
}
