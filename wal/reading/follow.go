package reading

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/chains"
)

// followIdle is how long the node keeps following a chain that has no readers.
const followIdle = 3 * time.Minute

// errUnfollowed means that the node has stopped following a chain, because it is sealed or had no readers.
var errUnfollowed = errors.New("the chain is not followed any more")

// follows are the chains that this node reads and does not write, until they
// are sealed: those of other nodes, and of its own earlier boots.
type follows struct {
	mu      sync.Mutex
	chains  map[fragment.Epoch]*follow
	reading map[*Log]int       // open streams by log; the node watches these logs for moves
	seen    map[*Log]placement // of these logs
}

func newFollows() follows {
	return follows{chains: make(map[fragment.Epoch]*follow), reading: make(map[*Log]int), seen: make(map[*Log]placement)}
}

// follow tracks one such chain. It learns what is durable from the writer's feed. While there is no feed
// and a reader waits, it reads the bucket instead.
//
// The lock order is follows.mu, the lock of chain (which calls back), mu, Log.mu. follows.mu also comes
// before the writer's locks. So a caller of chain may hold only follows.mu. It must not be viewing the
// metadata either, because chain may be busy with many feed messages.
type follow struct {
	s      *Service
	epoch  fragment.Epoch
	node   string // identity of its writer
	chain  *segment.Follower
	walks  rounds[struct{}]
	looks  rounds[uint64] // at the journal buckets
	filled chan struct{}  // closed once chain has its first complete view
	ctx    context.Context
	cancel context.CancelFunc

	interest *segment.FeedInterest // the logs whose small slices the feed should carry

	mu      sync.Mutex
	logs    map[fragment.LogID]*Log // the logs whose tails it updates
	turn    uint64                  // counts resets
	waiting int                     // calls that wait for the chain
	used    time.Time               // when a call last used it
	changed chan struct{}           // closed and replaced when the first call begins to wait, or live changes
	live    bool                    // a feed is open and has caught up
	full    bool                    // filled is closed
	walkErr error                   // of the last walk

	grown    chan struct{} // closed when chain may know more objects; nil if no call has waited since
	complete time.Time     // see markComplete
}

// follow starts to follow a chain that this node does not write, unless it does so already. Errors:
// api.ErrClosed.
func (s *Service) follow(c *fsm.Chain) (*follow, error) {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	f := s.follows.chains[c.Epoch]
	if f == nil {
		f = &follow{
			s: s, epoch: c.Epoch, node: c.Node, interest: segment.NewFeedInterest(),
			filled: make(chan struct{}), changed: make(chan struct{}), logs: make(map[fragment.LogID]*Log),
		}
		f.chain = segment.NewFollower(chainmeta.Chain(s.meta.Self.Cluster, c), slices.Clone(c.Cuts), segment.FollowerOptions{
			Durable: f.durable, Reset: f.reset, Closed: f.closed, Txns: f.txns, Cache: s.cfg.Cache, CacheWalked: s.meta.ReadOnly,
		})
		f.ctx, f.cancel = context.WithCancel(s.tasks.Context())
		if !s.tasks.Go(f.run) {
			f.cancel()
			return nil, api.ErrClosed
		}
		s.follows.chains[c.Epoch] = f
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.used = time.Now()
	return f, nil
}

// Followed counts the chains that are followed.
func (s *Service) Followed() int {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	return len(s.follows.chains)
}

// FreeDropped drops the deleted and the evicted logs from the followed chains, which may outlive them by far.
func (s *Service) FreeDropped() {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	for _, f := range s.follows.chains {
		f.mu.Lock()
		maps.DeleteFunc(f.logs, func(_ fragment.LogID, l *Log) bool { return l.Deleted() || l.isEvicted() })
		f.mu.Unlock()
	}
}

// run follows the chain until it is sealed or no reader needs it.
func (f *follow) run() {
	var wg sync.WaitGroup
	if f.canHaveFeed() {
		wg.Go(f.listen)
	}
	if f.s.meta.ReadOnly {
		wg.Go(f.pollLoop)
	} else {
		wg.Go(f.walkLoop)
	}
	tick := time.NewTicker(followIdle / 4)
	defer tick.Stop()
	for !f.s.drop(f) {
		select {
		case <-tick.C:
			f.interest.Expire()
		case <-f.ctx.Done():
		}
	}
	wg.Wait()
}

// drop stops following a chain that is sealed or that no reader needs, and reports whether it did.
func (s *Service) drop(f *follow) bool {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	if f.ctx.Err() == nil && f.needed(s.follows.reading) {
		return false
	}
	delete(s.follows.chains, f.epoch)
	f.cancel()
	return true
}

// needed reports whether a call has used the chain recently, or a stream follows one of its logs.
func (f *follow) needed(reading map[*Log]int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.waiting > 0 || time.Since(f.used) < followIdle {
		return true
	}
	for id, l := range f.logs {
		switch {
		case l.following() != f:
			delete(f.logs, id) // it moved on
		case reading[l] > 0:
			return true
		}
	}
	return false
}

// enter counts a call that waits for the chain. The caller must call leave afterwards.
func (f *follow) enter() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting++
	f.used = time.Now()
	if f.waiting == 1 {
		f.signalLocked()
	}
}

func (f *follow) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting--
}

// enterAtTail is enter for a call that waits for the next entries of a log. The caller must call leave once.
func (f *follow) enterAtTail(l *Log) (leave func()) {
	f.enter()
	done := f.interest.Wait(l.id)
	return func() {
		done()
		f.leave()
	}
}

func (f *follow) signalLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// await waits for the first complete view of the chain's durable objects, which may be stale. Errors:
// errUnfollowed.
func (f *follow) await(ctx context.Context) error {
	select {
	case <-f.filled:
		return nil
	default:
	}
	f.enter()
	defer f.leave()
	select {
	case <-f.filled:
		return nil
	case <-f.ctx.Done():
		return errUnfollowed
	case <-ctx.Done():
		return f.unknown(ctx.Err())
	}
}

// unknown returns the error for a caller that stops waiting. It includes the last failure to read the
// bucket.
func (f *follow) unknown(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.walkErr != nil && !errors.Is(err, f.walkErr) {
		err = fmt.Errorf("%w (%w)", err, f.walkErr)
	}
	return fmt.Errorf("%w: what chain %d of node %s holds is not known yet: %w", api.ErrUnavailable, uint64(f.epoch), f.node, err)
}

// sync reads the bucket until everything that was durable at the call is known. Concurrent callers share
// the work. Errors: errUnfollowed.
func (f *follow) sync(ctx context.Context) error {
	f.enter()
	defer f.leave()
	err := f.walked(ctx)
	switch {
	case err == nil:
		return nil
	case ctx.Err() == nil && f.ctx.Err() != nil:
		return errUnfollowed
	}
	return f.unknown(err)
}

// readable returns a view of the readable part of a chain. If the chain is unsealed and this node does not
// write it, the node follows it.
func (s *Service) readable(ctx context.Context, e fragment.Epoch) (chains.View, *follow, error) {
	for {
		v, err := s.chains.View(e)
		if err != nil || v.Sealed != nil || v.Open != nil {
			return v, nil, err
		}
		f, err := s.follow(v.Meta.Chain)
		if err == nil {
			err = f.await(ctx)
		}
		switch {
		case err == nil:
			v.Open = f.chain
			return v, f, nil
		case !errors.Is(err, errUnfollowed):
			return v, nil, err
		}
	}
}
