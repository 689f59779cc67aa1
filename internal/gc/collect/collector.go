package collect

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/indexstore"
	"github.com/wpd-io/wpd/segment"
)

const (
	// listAllEvery is after how long a sweep lists the chains that have not changed. Only a paused
	// writer or compactor can have left something there.
	listAllEvery = 24 * time.Hour
	// pageKeys is how many keys one request of a listing returns on most stores.
	pageKeys = 1000
)

// Collector sweeps one bucket repeatedly, and remembers enough that a sweep's requests follow what
// has changed. What it remembers never condemns a fragment or a pack: each such deletion rests on reads of
// the same sweep. The zero value is ready. One sweep may run at a time.
type Collector struct {
	needed map[fsm.Ref][]fragment.ObjectID // by compacted index: the objects that it keeps
	parts  map[fsm.Ref][]indexstore.PartID // by any index
	gaps   sync.Map                        // keys of gaps and seals that a state showed to be dead

	swept     map[fragment.Epoch]chainMark // at the last sweep without errors
	listedAll time.Time                    // when one of those last listed all chains
	keys      int                          // that it listed
}

// chainMark changes with every command that makes objects of a chain dead.
type chainMark struct {
	state      fsm.ChainState
	retired    bool
	compaction fsm.Compaction
}

func markOf(c *fsm.Chain) chainMark { return chainMark{c.State, c.Retired, c.Compaction} }

// changed returns the chains that a sweep must list. all is true if it should list every chain
// instead, because that is due or takes no more requests.
func (c *Collector) changed(s *fsm.State) (epochs []fragment.Epoch, all bool) {
	for x := range s.Chains() {
		if mark, ok := c.swept[x.Epoch]; !ok || mark != markOf(x) {
			epochs = append(epochs, x.Epoch)
		}
	}
	const listings = 3 // fragments, indexes and packs
	return epochs, time.Since(c.listedAll) >= listAllEvery || listings*len(epochs) >= listings+c.keys/pageKeys
}

// done records a sweep that has deleted all that it found.
func (c *Collector) done(f *finder) {
	c.swept = make(map[fragment.Epoch]chainMark)
	named := make(map[fsm.Ref]bool)
	for x := range f.state.Chains() {
		c.swept[x.Epoch] = markOf(x)
		for _, ref := range indexesOf(x) {
			named[ref] = true
		}
	}
	maps.DeleteFunc(c.needed, func(ref fsm.Ref, _ []fragment.ObjectID) bool { return !named[ref] })
	maps.DeleteFunc(c.parts, func(ref fsm.Ref, _ []indexstore.PartID) bool { return !named[ref] })
	if f.all {
		c.listedAll, c.keys = time.Now(), f.keys
	}
}

// noteGap remembers an object that Inspect has kept, if it is a gap or a seal: those stay for ever.
// A damaged fragment may be restored, so it is looked at again, as is an object whose read fails.
func (c *Collector) noteGap(ctx context.Context, store segment.Store, key string) {
	b, _, err := store.ReadRange(ctx, key, 0, fragment.HeadLen)
	if err != nil {
		return
	}
	if h, err := fragment.DecodeHead(b); err == nil && (h.Kind == fragment.KindGap || h.Kind == fragment.KindSeal) {
		c.gaps.Store(key, true)
	}
}
