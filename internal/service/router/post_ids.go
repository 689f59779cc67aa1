package router

import (
	"strconv"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/streams"
)

const (
	// postSlotsMax bounds the producers that one node has in one stream.
	postSlotsMax = 256
	// bootShift puts the epochs of a boot above those of all earlier boots.
	bootShift = 42
)

// postIDs lends producers to posts that have none, so that the router can repeat a post whose
// writer has died. Otherwise the client would repeat it, and it would be stored twice.
// A producer is a slot of this node that one post uses at a time, each with a higher epoch.
type postIDs struct {
	mu    sync.Mutex
	count uint64
	busy  map[postSlot]bool
}

type postSlot struct {
	log fragment.LogID
	n   int
}

// outlivesChain reports whether a log's chain can end under a post while this node goes on. On a single
// node only a journal chain can, and its seal may keep entries that were not acknowledged.
func (s *Streams) outlivesChain(log fragment.LogID) (can bool) {
	if !s.router.single() {
		return true
	}
	s.router.meta.View(func(st *fsm.State) {
		l, ok := st.Log(log)
		can = ok && l.Journaled()
	})
	return can
}

// identify returns a copy of a post that has a producer, or nil if there is none to lend. done
// must follow otherwise.
func (s *Streams) identify(log fragment.LogID, p *streams.Post) (_ *streams.Post, done func()) {
	identity, boot := s.router.meta.Identity(), uint64(0)
	s.router.meta.View(func(st *fsm.State) {
		if n, ok := st.Node(identity); ok {
			boot = n.Boot
		}
	})
	if boot == 0 {
		return nil, nil
	}
	ids := &s.ids
	ids.mu.Lock()
	defer ids.mu.Unlock()
	slot := postSlot{log: log}
	for ids.busy[slot] {
		if slot.n++; slot.n == postSlotsMax {
			return nil, nil
		}
	}
	if ids.busy == nil {
		ids.busy = make(map[postSlot]bool)
	}
	ids.busy[slot] = true
	ids.count++
	lent := *p
	lent.Producer, lent.Epoch = streams.LentPrefix+identity+"/"+strconv.Itoa(slot.n), boot<<bootShift+ids.count
	return &lent, func() {
		ids.mu.Lock()
		defer ids.mu.Unlock()
		delete(ids.busy, slot)
	}
}
