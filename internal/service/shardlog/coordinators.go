package shardlog

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// Coordinator serves one shard for one Term, and keeps more in memory than the table has.
type Coordinator interface {
	// Load copies what the coordinator needs of the table, and changes nothing. It runs in the round that
	// stores the term, and again if that round is repeated. Once the term is durable, the function that
	// the last Load has returned is called.
	Load(table TermTable) (start func())
	// Stop is called once, after the term has ended. Load's start has returned by then, or is never called.
	Stop()
}

// Watchers tell when a log's writer may have changed. topics.Service implements it.
type Watchers interface {
	Watch() topics.Watcher
}

// CoordinatorConfig is what Coordinators work with.
type CoordinatorConfig[C Coordinator] struct {
	Numbering Numbering
	// NotCoordinator is the error of a node that is not, or no longer, a shard's coordinator. It should wrap api.ErrMoved.
	NotCoordinator error
	Watchers       Watchers
	// New returns the coordinator of a term. It must not block.
	New func(shard int, term *Term) C
}

// Coordinators is this node's coordinators of the shards of a Set, which ends them when it is closed.
// Safe for concurrent use.
type Coordinators[C Coordinator] struct {
	set *Set
	cfg CoordinatorConfig[C]

	mu     sync.Mutex
	latest [Count]serving[C]
}

// serving is a coordinator with its term. The zero value is none.
type serving[C Coordinator] struct {
	term        *Term
	coordinator C
}

func (s serving[C]) isRunning() bool { return s.term != nil && s.term.ctx.Err() == nil }

// NewCoordinators starts no coordinator yet: Get does that on demand.
func NewCoordinators[C Coordinator](set *Set, c CoordinatorConfig[C]) *Coordinators[C] {
	return &Coordinators[C]{set: set, cfg: c}
}

// Get returns the coordinator of a shard if that is this node, and begins a term if none is running. It gives the
// shard's log a writer if need be. The caller must wait for Term.Loaded before it uses the coordinator.
// Errors: NotCoordinator, also if log is 0; api.ErrUnavailable.
func (cs *Coordinators[C]) Get(ctx context.Context, shard int, log fragment.LogID) (none C, _ error) {
	attachment, err := cs.set.Place(ctx, log)
	if err != nil {
		return none, err
	}
	if attachment == 0 {
		return none, cs.cfg.NotCoordinator
	}

	cs.mu.Lock()
	defer cs.mu.Unlock()
	latest := &cs.latest[shard]
	// Attachments only rise while a node runs. So a higher one ends the running term. A lower one was read
	// before that term began, and the caller gets the running coordinator.
	if latest.isRunning() && latest.term.attachment < attachment {
		latest.term.End(cs.cfg.NotCoordinator)
	}
	if !latest.isRunning() {
		*latest = cs.start(shard, log, attachment)
	}
	return latest.coordinator, nil
}

func (cs *Coordinators[C]) start(shard int, log fragment.LogID, a fragment.Attachment) serving[C] {
	term := newTerm(cs.set.Shard(shard, log), a, cs.cfg.Numbering, cs.cfg.NotCoordinator)
	c := cs.cfg.New(shard, term)
	if !cs.set.Go(func() { term.run(c, cs.cfg.Watchers) }) {
		term.End(api.ErrClosed)
	}
	return serving[C]{term, c}
}

// Running returns the coordinator of a shard if its term lasts, although it may not be loaded yet. It begins no
// term, and frees the memory of one that has ended.
func (cs *Coordinators[C]) Running(shard int) (_ C, ok bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	latest := &cs.latest[shard]
	if !latest.isRunning() {
		*latest = serving[C]{}
	}
	return latest.coordinator, latest.term != nil
}
