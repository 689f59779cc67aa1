// Package chains manages the life of the chains that a node writes: it opens them, follows
// their leases and journals, commits their cuts, and seals them, and those of other nodes when
// the metadata ask for it. It does not know what is appended to a log.
//
// A node writes one shared bucket chain. It opens a journal chain, and one chain for each
// dedicated log, when a log needs it. A chain that is being sealed accepts no more batches.
// Batches in flight are settled by the result of their create, or by the committed seal if the
// store does not respond.
package chains

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/tasks"
)

// Config configures a Set. wal.Config describes the settings.
type Config struct {
	segment.Options // of every chain; the Set adds what differs between them
	Journals        *journal.Cluster
	Window          uint32
	UploadInterval  time.Duration
	BufferBytes     int64
	ChainsMax       int
	OnJournalBuffer func(bytes int64)
	Alone           bool // there are no other nodes
	// Stateless shortens Open, which then is the pause of every deploy: it begins the new chain while
	// it seals the old ones, and finds their ends by a listing.
	Stateless bool
	// JournalBufferBytes is BufferBytes for the journal chains.
	JournalBufferBytes int64
	// Sealed is called once a chain's seal is committed and its appends are answered.
	Sealed func(*Chain)
	// Misplaced is called for an evicted log that should leave its chain.
	Misplaced func(fragment.LogID)
	Jobs      *jobs.Set // may hold the cuts of idle chains; nil: nothing does
}

// Set is the chains of one node. Safe for concurrent use.
type Set struct {
	cfg       Config
	meta      *metadata.Client
	tasks     *tasks.Group  // closed under mu
	granting  atomic.Int64  // chains that are being opened
	fragments atomic.Uint64 // number of fragments that have become durable
	uploads   *link.Limit   // may be nil
	journals  journals
	pauser    Pauser
	failure   chan struct{} // closed when failed is set
	abandoned chan struct{} // closed by Abandon
	abandon   sync.Once
	filled    chan time.Time // wakes Watch after a slot has got its chain or its error

	mu      sync.RWMutex
	slots   map[Slot]*chainSlot
	chains  map[fragment.Epoch]*Chain // those this process wrote, until their seal is committed
	sealing map[fragment.Epoch]bool   // chains that this node is sealing
	awaited map[fragment.Epoch]*awaitedSeal
	failed  error // why this node writes nothing any more
}

// New returns a Set without chains. Open must follow.
func New(meta *metadata.Client, cfg Config) *Set {
	s := &Set{
		cfg: cfg, meta: meta, tasks: meta.Tasks, failure: make(chan struct{}), abandoned: make(chan struct{}), filled: make(chan time.Time, 1),
		slots: make(map[Slot]*chainSlot), chains: make(map[fragment.Epoch]*Chain),
		sealing: make(map[fragment.Epoch]bool), awaited: make(map[fragment.Epoch]*awaitedSeal),
	}
	s.cfg.Room = semaphore.NewWeighted(max(cfg.BufferBytes, BufferBytesMin))
	s.cfg.Backlog = fairqueue.New(0)
	s.uploads = link.Of(meta.Store).Up
	s.uploads.Follow(s.tasks.Context(), s.limitBacklog)
	s.cfg.Durable = func(f *fragment.Frozen) {
		s.fragments.Add(1)
		cfg.Durable(f)
	}
	s.journals.init(&cfg)
	s.pauser.set = s
	return s
}

// Get returns a chain that this process wrote, until its seal is committed; otherwise nil.
func (s *Set) Get(e fragment.Epoch) *Chain {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.chains[e]
}

// Shared returns the shared bucket chain; nil while there is none.
func (s *Set) Shared() *Chain {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if b := s.slots[Slot{}]; b != nil {
		return b.chain
	}
	return nil
}

// sealsAtOnce bounds how many chains a node seals at a time when it starts.
const sealsAtOnce = 8

// BufferBytesMin is the smallest buffer for batches that are not durable yet. The largest batch, which is a little
// larger than a fragment, must fit while another one is in flight.
const BufferBytesMin = 3 * fragment.FragmentBytes

// Open seals what earlier boots of this node left open, and opens a chain.
func (s *Set) Open(ctx context.Context) error {
	b := &chainSlot{ready: make(chan struct{})}
	s.slots[Slot{}] = b
	if !s.cfg.Stateless {
		return s.untilKnown(ctx, func() error {
			if err := s.sealOwnOf(ctx, s.unsealed()); err != nil {
				return err
			}
			return s.open(ctx, b)
		})
	}
	earlier := s.unsealed()
	s.reopenJournalChain(earlier)
	g, opening := errgroup.WithContext(ctx)
	g.Go(func() error { return s.sealOwnOf(opening, earlier) })
	g.Go(func() error { return s.open(opening, b) })
	if err := g.Wait(); err != nil {
		return errors.Join(err, s.closeUnused(ctx))
	}
	return nil
}

// closeUnused stops the chains that a failed Open has begun. The next boot seals them.
func (s *Set) closeUnused(ctx context.Context) (err error) {
	s.mu.Lock()
	s.tasks.Close() // a chain that is still being opened closes itself
	begun := slices.Collect(maps.Values(s.chains))
	s.mu.Unlock()
	for _, c := range begun {
		err = errors.Join(err, c.Writer.Close(ctx))
	}
	return err
}

// untilKnown repeats a step while its proposals lose their outcome, as they can when the leader stops. The step must be
// safe to repeat. A node that is alone has no other leader to wait for.
func (s *Set) untilKnown(ctx context.Context, step func() error) error {
	for n := 0; ; n++ {
		err := step()
		if !metadata.IsUncertain(err) || s.cfg.Alone || retry.Sleep(ctx, tasks.Backoff.Delay(n)) != nil {
			return err
		}
	}
}

// sealOwnOf seals those of the chains that earlier boots of this node wrote.
func (s *Set) sealOwnOf(ctx context.Context, chains []*fsm.Chain) error {
	g, sealing := errgroup.WithContext(ctx)
	g.SetLimit(sealsAtOnce)
	for _, c := range chains {
		if c.Node == s.meta.Self.Node {
			g.Go(func() error { return s.sealEarlier(sealing, c) })
		}
	}
	return g.Wait()
}

// unsealed lists the chains that are open or being sealed.
func (s *Set) unsealed() []*fsm.Chain {
	var all []*fsm.Chain
	s.meta.View(func(m *fsm.State) { all = slices.Collect(m.Unsealed()) })
	return all
}

func (s *Set) failLocked(err error) {
	if s.failed != nil {
		return
	}
	s.failed = err
	s.cfg.Logger.Error("this node writes no more", "err", err)
	for _, c := range s.stopLocked() {
		s.tasks.Go(func() { s.settleAfterSeal(c) })
	}
	close(s.failure)
}

// stopLocked stops all chains from accepting batches, and returns those that still did.
func (s *Set) stopLocked() (stopped []*Chain) {
	clear(s.slots)
	for _, c := range s.chains {
		if c.Alive() {
			close(c.over)
			stopped = append(stopped, c)
		}
	}
	return stopped
}

// Live returns the chains that accept batches.
func (s *Set) Live() []*Chain {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.chains)), func(c *Chain) bool { return !c.Alive() })
}

// Fail stops this node's writing, because a component that it depends on has failed.
func (s *Set) Fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.tasks.Closed() {
		s.failLocked(err)
	}
}

// Failed is closed when this node can't write any more; Err says why. Reads
// go on.
func (s *Set) Failed() <-chan struct{} { return s.failure }

// Err says why Failed is closed.
func (s *Set) Err() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.failed
}
