package wal

import (
	"maps"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// grownMax bounds the logs that a watcher has yet to ask for.
const grownMax = 1 << 17

// growth tells retention and cleaning which logs have new entries in the bucket. The metadata do not show that.
type growth struct {
	mu sync.Mutex
	// grown has the logs since each watcher's last call. A set is nil before the first call, and after too many logs.
	grown []map[fragment.LogID]struct{}
}

// WatchGrowth returns a new retention.Grown, for one caller.
func (s *Service) WatchGrowth() func() (logs []fragment.LogID, complete bool) {
	g := &s.logs.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	watcher := len(g.grown)
	g.grown = append(g.grown, nil)
	return func() ([]fragment.LogID, bool) {
		set := g.take(watcher)
		return slices.Collect(maps.Keys(set)), set != nil
	}
}

func (g *growth) take(watcher int) map[fragment.LogID]struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	set := g.grown[watcher]
	g.grown[watcher] = make(map[fragment.LogID]struct{})
	return set
}

// note takes in a durable fragment.
func (g *growth) note(f *fragment.Frozen) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, set := range g.grown {
		if set == nil || len(set) >= grownMax {
			g.grown[i] = nil
			continue
		}
		for j := range f.Directory.Slices {
			set[f.Directory.Slices[j].Log] = struct{}{}
		}
		for j := range f.Directory.States { // the end of a transaction moves the stable tail
			set[f.Directory.States[j].Log] = struct{}{}
		}
	}
}
