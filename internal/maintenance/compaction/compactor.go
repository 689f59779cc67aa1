package compaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// Meta is the replicated metadata. The contracts are those of metadata.Source.
type Meta interface {
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	View(f func(*fsm.State))
	Confirm(ctx context.Context) error
}

// Config is what a Compactor works with.
type Config struct {
	Store segment.Store
	Meta  Meta
	// Delay is how long new cuts of an open chain may wait for more to be compacted with.
	Delay time.Duration
	// StrictDelay makes them wait even if they have Limits.LooseFragments.
	StrictDelay bool
	// Cached returns a log's slice of a fragment if it is in memory; see Compactor.Recent. It may be nil.
	Cached func(e fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch
	// BytesPerSec bounds what is read and written together; 0: no limit.
	BytesPerSec int64
	// Scratch returns a directory for a temporary file, and how large that may be. nil, or
	// too little space: jobs copy no more than fits into memory.
	Scratch func() (dir string, bytes int64)
	Logger  *slog.Logger // nil: silent
}

// Stats counts what compaction did.
type Stats struct {
	Jobs, Packs             uint64 // committed; written
	ReadBytes, WrittenBytes uint64
	Merges                  uint64 // the jobs that have merged packs
}

// Add adds o to s.
func (s *Stats) Add(o Stats) {
	s.Jobs += o.Jobs
	s.Packs += o.Packs
	s.ReadBytes += o.ReadBytes
	s.WrittenBytes += o.WrittenBytes
	s.Merges += o.Merges
}

// requestBytes is what a request counts as against Config.BytesPerSec, at least.
const requestBytes = 16 << 10

// Compactor compacts chains. Chain may run for AtOnce different chains at a time, and no other method may run beside it.
type Compactor struct {
	cfg     Config
	limiter *rate.Limiter
	memory  sharedMemory
	limited bool // see Limit

	mergeBytes uint64 // see LimitMerges

	mu       sync.Mutex
	chains   map[fragment.Epoch]*visit
	followed fsm.Mark // see followLogs
	budget   int64    // the bytes that may still be copied
	heldBack bool     // see HeldBack
}

// New returns a Compactor.
func New(c Config) *Compactor {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	limit := rate.Inf
	if c.BytesPerSec > 0 {
		limit = rate.Limit(c.BytesPerSec)
	}
	return &Compactor{
		cfg: c, limiter: rate.NewLimiter(limit, fragment.ObjectBytesMax), memory: newSharedMemory(),
		chains: make(map[fragment.Epoch]*visit), budget: math.MaxInt64, mergeBytes: mergeBytesMax,
	}
}

// Limit is for a bucket that is short of space. Until Allow, all jobs together copy at most so many
// bytes, and only from objects of which at least a tenth is dead.
func (c *Compactor) Limit(bytes int64) { c.limited, c.budget = true, bytes }

// Allow ends a Limit, and lets all later jobs together copy at most so many bytes.
func (c *Compactor) Allow(bytes int64) {
	c.limited = false
	c.budget = bytes
	c.heldBack = false
	c.mergeBytes = mergeBytesMax
}

// LimitMerges puts off the merges of more than so many bytes, until Allow.
func (c *Compactor) LimitMerges(bytes uint64) { c.mergeBytes = bytes }

// HeldBack reports whether an object was not copied since Allow, because it was too large for what is allowed.
func (c *Compactor) HeldBack() bool { return c.heldBack }

// Chain runs the jobs that are due on a chain. With eager set, it waits for nothing to
// accumulate or to expire, and frees every dead batch. It stops early if collection is paused.
//
// A cut whose index is lost is skipped, and reported after the others are done. A
// *fsm.CompactionError means that another compactor came first; the call may be repeated.
func (c *Compactor) Chain(ctx context.Context, e fragment.Epoch, eager bool) (Stats, error) {
	return c.visit(ctx, e, eager, false)
}

// Recent is Chain for a chain that this node writes, just after a cut. It takes the fragments from Config.Cached
// where it can. Their bytes are checked all the same.
func (c *Compactor) Recent(ctx context.Context, e fragment.Epoch) (Stats, error) {
	return c.visit(ctx, e, false, c.cfg.Cached != nil)
}

func (c *Compactor) visit(ctx context.Context, e fragment.Epoch, eager, cached bool) (Stats, error) {
	chain, before, ok := c.look(e)
	if !ok {
		c.forget(e)
		return Stats{}, nil
	}
	last := c.lastVisit(e)
	if c.holds(last, before, eager) {
		return Stats{}, nil
	}
	p := &pass{
		Compactor: c, epoch: e, end: before.end, eager: eager, cached: cached,
		wasFutile: last.futile, futile: make(map[fragment.ObjectID]uint64),
	}
	defer p.endTurn()
	if hasLargeIndexes(chain) {
		if err := p.takeTurn(ctx); err != nil {
			return Stats{}, fmt.Errorf("compact chain %d: %w", uint64(e), err)
		}
	}
	p.resume(last)
	p.indexes = segment.NewReadAhead(ctx, c.cfg.Store, slices.Values(newIndexes(chain)))
	defer p.indexes.Close()
	// New cuts first: the second round then joins their results with their neighbours.
	err := p.round(ctx, false)
	if err == nil {
		err = p.round(ctx, true)
	}
	if err == nil {
		err = p.mergePacks(ctx)
	}
	if err != nil {
		return p.stats, fmt.Errorf("compact chain %d: %w", uint64(e), err)
	}
	if err := errors.Join(p.skipped...); err != nil { // by "data loss: " a client knows that another cycle cannot help
		return p.stats, fmt.Errorf("compact chain %d: data loss: %w", uint64(e), err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.limited && !c.heldBack && !p.stopped {
		p.remember(before)
	}
	return p.stats, nil
}

func (c *Compactor) lastVisit(e fragment.Epoch) *visit {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.chains[e], &visit{})
}

func (c *Compactor) forget(e fragment.Epoch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.chains, e)
}

// newIndexes returns the keys of the indexes that a pass reads first: those of the cuts that are not compacted.
func newIndexes(chain *fsm.Chain) (keys []string) {
	for _, cut := range chain.Compactable() {
		if !cut.Compacted() {
			keys = append(keys, cut.Index.Key)
		}
	}
	return keys
}

// look returns a chain, unless nothing of it may be compacted now. The metadata never
// change a chain in place, so the pointer stays valid.
func (c *Compactor) look(e fragment.Epoch) (chain *fsm.Chain, f fingerprint, ok bool) {
	c.cfg.Meta.View(func(s *fsm.State) {
		if chain, ok = s.Chain(e); !ok {
			return
		}
		cuts := chain.Compactable()
		if ok = len(cuts) > 0 && !s.Collection().Paused; ok {
			f = fingerprint{end: cuts[len(cuts)-1].To, version: chain.Compaction.Version, changed: s.Collection().Changed, state: chain.State}
		}
	})
	return chain, f, ok
}

// Pace charges another reader's request to the rate limit. It may run beside any method.
func (c *Compactor) Pace(ctx context.Context, bytes int) error { return c.wait(ctx, bytes) }

// wait charges a request to the rate limit.
func (c *Compactor) wait(ctx context.Context, bytes int) error {
	return c.limiter.WaitN(ctx, min(max(bytes, requestBytes), fragment.ObjectBytesMax))
}

// pass is one call of Compactor.Chain.
type pass struct {
	*Compactor
	epoch fragment.Epoch
	end   uint64 // cuts made during the pass wait for the next, so that it ends under load
	eager bool
	began fsm.Mark // before it looked at any log

	cached bool // see Recent

	indexes *segment.ReadAhead // for reading those of the cuts
	hasTurn bool               // see takeTurn

	wasFutile, futile map[fragment.ObjectID]uint64
	due               time.Time
	noted             map[stayKey]noted
	stopped           bool // by a pause, or because the chain was retired
	stats             Stats
	skipped           []error

	// These are about compacted cuts, by the keys of their indexes.
	wasSettled map[string]settled // of the last visit, without those that the pass has read
	settled    map[string]settled // for the next visit
	outlines   map[string]outline // of those that the pass has settled or written
	changes    map[stayKey]change // whose rows the pass has not read to the end yet
	opened     openedCut          // the last that was read, until a run takes it
}

// openedCut is the index of a cut, with what is needed of it.
type openedCut struct {
	cut   fragment.Cut
	index cutIndex
	needs []need
}

// round goes once over the cuts that are compacted already, or over the others.
func (p *pass) round(ctx context.Context, compacted bool) error {
	for next := uint64(1); next < p.end; {
		chain, _, ok := p.look(p.epoch)
		if !ok {
			p.stopped = true
			return nil
		}
		r, err := p.gather(ctx, chain, next, compacted)
		if r == nil || err != nil {
			return err
		}
		more := false
		due := p.isDue(r)
		if due {
			if due, err = p.secureStates(ctx, r); err != nil {
				return err
			}
		}
		if due {
			jobs := p.stats.Jobs
			if more, err = p.compact(ctx, r); err != nil {
				return err
			}
			if r.waits {
				p.returnAt(time.Now().Add(waitRecheck))
			}
			if unchanged := p.stats.Jobs == jobs; compacted && unchanged && !more {
				p.settle(r)
			}
		}
		if next = r.to; more && compacted {
			next = r.from
		}
	}
	return nil
}

// gather loads the next run of adjacent cuts of one kind, from object next on; nil if there is none.
// It passes over the cuts that are still settled.
func (p *pass) gather(ctx context.Context, chain *fsm.Chain, next uint64, compacted bool) (r *run, err error) {
	cuts := chain.Compactable()
	id := p.chainID(chain)
	for i, cut := range cuts {
		if cut.From < next || cut.From >= p.end || cut.Compacted() != compacted {
			if r != nil {
				r.full = cut.From < p.end
				break
			}
			continue
		}
		if was, ok := p.stillSettled(cut); ok {
			if r != nil && !joins(r.size(), was.size) {
				break
			}
			if r == nil && !p.nextConcerns(ctx, id, cuts, i, was) {
				p.keepSettled(cut, was)
				continue
			}
		}
		o, err := p.open(ctx, id, cuts[:i+1])
		switch {
		case errs.Damaged(err) && r != nil:
			r.full = true
			return r, nil
		case errs.Damaged(err):
			if err := p.skip(ctx, chain, err); err != nil {
				return nil, err
			}
			continue
		case err != nil:
			return nil, err
		case r == nil:
			r = newRun(id.Cluster, chain, cut)
		}
		if !r.add(cut, o.index, o.needs) {
			break
		}
		p.opened = openedCut{} // its rows now belong to the run
	}
	return r, nil
}

func (p *pass) chainID(chain *fsm.Chain) segment.Chain {
	id := segment.Chain{Epoch: chain.Epoch, Window: uint64(chain.Window)}
	p.cfg.Meta.View(func(s *fsm.State) { id.Cluster = s.Cluster().ID })
	return id
}

// open reads the index of the last of cuts. Errors: those of readIndex.
func (p *pass) open(ctx context.Context, id segment.Chain, cuts []fragment.Cut) (openedCut, error) {
	cut := cuts[len(cuts)-1]
	if p.opened.cut == cut {
		return p.opened, nil
	}
	delete(p.wasSettled, cut.Index.Key)
	if err := p.wait(ctx, int(cut.Index.Size)); err != nil {
		return openedCut{}, err
	}
	x, err := p.readIndex(ctx, id, cuts)
	if err != nil {
		return openedCut{}, err
	}
	p.opened = openedCut{cut, x, needsOf(p.cfg.Meta.View, x.Index)}
	p.note(p.opened)
	return p.opened, nil
}

// skip notes damage that keeps a cut from being compacted. Errors: those of overtaken.
func (p *pass) skip(ctx context.Context, chain *fsm.Chain, damage error) error {
	if err := p.overtaken(ctx, chain); err != nil {
		return err
	}
	p.skipped = append(p.skipped, damage)
	return nil
}

// overtaken returns a *fsm.CompactionError if the chain was compacted or retired since it
// was looked at. That explains any missing object. It asks the leader, because a node that
// is cut off would take what others have collected for damage.
func (p *pass) overtaken(ctx context.Context, was *fsm.Chain) error {
	if err := p.cfg.Meta.Confirm(ctx); err != nil {
		return fmt.Errorf("ask whether an unreadable object is still needed: %w", err)
	}
	if chain, _, _ := p.look(p.epoch); chain.Retired || chain.Compaction.Version != was.Compaction.Version {
		return &fsm.CompactionError{Epoch: p.epoch, Reason: "it was compacted by another node"}
	}
	return nil
}

// isDue reports whether a run is worked on now. New cuts of an open chain wait for each
// other, so that their packs are large, unless that holds up much garbage or readers would visit many fragments.
func (p *pass) isDue(r *run) bool {
	switch {
	case p.eager || r.compacted || r.full || r.chain.State == fsm.ChainSealed:
		return true
	case r.bytes == 0:
		return false
	case !p.cfg.StrictDelay && r.looseFragments() >= Limits.LooseFragments:
		return true
	}
	due := time.UnixMicro(int64(r.oldest)).Add(p.cfg.Delay)
	if time.Now().Before(due) && r.live > r.bytes/4*3 {
		p.returnAt(due)
		return false
	}
	return true
}

func (p *pass) returnAt(t time.Time) {
	if p.due.IsZero() || t.Before(p.due) {
		p.due = t
	}
}
