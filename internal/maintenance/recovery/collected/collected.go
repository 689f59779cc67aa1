// Package collected finds what garbage collection has changed since the metadata that a recovery starts from.
//
// Those may be of any age, or empty. Where they lead to objects that are gone, the chain's newest compactions take
// the place of their cuts, and a chain of which only the opening and the seal are left counts as retired. Where
// their objects are all there, nothing changes: a later compaction may have dropped entries that they still keep.
//
// A compaction drops only entries that were trimmed, deleted or cleaned. So its index also tells how far each log
// was trimmed: see Changes.Kept. Package reindex rebuilds the indexes that are lost.
package collected

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
)

// chainsAtOnce bounds the chains that are examined at the same time. Each holds one index in memory.
const chainsAtOnce = 8

// Changes are the chains whose objects the metadata do not describe any more. Nil has none.
type Changes struct {
	compacted map[fragment.Epoch]*compactedChain
	retired   map[fragment.Epoch]fsm.Chain
}

// Request says what to compare.
type Request struct {
	Store segment.Store
	Base  *fsm.State
	// Epochs lists the chains of which the bucket has any object.
	Epochs func(context.Context) ([]fragment.Epoch, error)
	// Unproven says that garbage was collected, and that Base may be older than the collection point.
	Unproven bool
}

// Find returns nil if collection has deleted nothing that the base needs. Unless a chain was compacted after the
// base, it only lists the packs. Errors: the store's.
func Find(ctx context.Context, r Request) (*Changes, error) {
	compacted, err := r.compactedChains(ctx)
	swept := slices.ContainsFunc(slices.Collect(maps.Values(compacted)), func(c *compactedChain) bool { return c.swept })
	if err == nil && !r.Unproven && swept {
		r.Unproven = true // the checkpoints are old ones that were put back
		compacted, err = r.compactedChains(ctx)
	}
	if err != nil || !r.Unproven { // with metadata that are new enough, a chain without objects is lost
		return nil, err
	}
	c := &Changes{compacted: compacted, retired: make(map[fragment.Epoch]fsm.Chain)}
	var mu sync.Mutex
	epochs, err := r.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	err = eachChain(ctx, epochs, func(ctx context.Context, e fragment.Epoch) error {
		found, err := r.retired(ctx, e)
		if found == nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		c.retired[e] = *found
		return nil
	})
	if err != nil || len(c.compacted)+len(c.retired) == 0 {
		return nil, err
	}
	return c, nil
}

func (r Request) compactedChains(ctx context.Context) (map[fragment.Epoch]*compactedChain, error) {
	later, err := r.compactedLater(ctx)
	if err != nil {
		return nil, err
	}
	all := make(map[fragment.Epoch]*compactedChain)
	var mu sync.Mutex
	return all, eachChain(ctx, later, func(ctx context.Context, e fragment.Epoch) error {
		found, err := r.examine(ctx, e)
		if found == nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		all[e] = found
		return nil
	})
}

func eachChain(ctx context.Context, epochs []fragment.Epoch, f func(context.Context, fragment.Epoch) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(chainsAtOnce)
	for _, e := range epochs {
		g.Go(func() error {
			if err := f(ctx, e); err != nil {
				return fmt.Errorf("find what was collected from chain %d: %w", uint64(e), err)
			}
			return nil
		})
	}
	return g.Wait()
}

// compactedLater returns the chains that have objects of a job which the base does not record as ended.
func (r Request) compactedLater(ctx context.Context) (epochs []fragment.Epoch, _ error) {
	for key, err := range r.Store.List(ctx, fragment.PacksPrefix(), "") {
		if err != nil {
			return nil, fmt.Errorf("list the packs: %w", err)
		}
		e, id, err := fragment.ParsePackKey(key)
		noted := len(epochs) > 0 && epochs[len(epochs)-1] == e
		if err == nil && !noted && r.isLater(e, id.Job) {
			epochs = append(epochs, e)
		}
	}
	return epochs, nil
}

func (r Request) isLater(e fragment.Epoch, job fragment.Job) bool {
	c, known := r.Base.Chain(e)
	if !known {
		return true
	}
	position := fragment.Job{Incarnation: r.Base.Cluster().Incarnation, Index: r.Base.AppliedIndex()}
	if job.Incarnation > position.Incarnation && !r.Unproven { // an interrupted recovery has rebuilt an index
		return false
	}
	return !c.Retired && (job.Compare(position) > 0 || job == c.Compaction.Job)
}

func (r Request) chain(e fragment.Epoch) segment.Chain {
	return segment.Chain{Cluster: r.Base.Cluster().ID, Epoch: e}
}

// Apply returns s with the found cuts for the chains that it has, and with the retired chains. Logs may still have
// extents on those, and an unsealed chain may end in a compacted cut.
func (c *Changes) Apply(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	return fsm.WithChains(s, slices.AppendSeq(c.known(s), maps.Values(c.retired)))
}

// ForAdoption is Apply, but the retired chains are only sealed, so that logs can have extents there until they are trimmed.
func (c *Changes) ForAdoption(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	chains := c.known(s)
	for _, x := range c.retired {
		x.Retired = false
		x.Seal.Index = missingIndex(fragment.IndexKey(x.Epoch, 1, x.Seal.At, 0))
		chains = append(chains, x)
	}
	return fsm.WithChains(s, chains)
}

// ForFinder is Apply with the chains that s lacks, so that an offline.Finder reads none of their collected keys.
func (c *Changes) ForFinder(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	var unknown []fsm.Chain
	for e, found := range c.compacted {
		if _, known := s.Chain(e); !known {
			unknown = append(unknown, fsm.Chain{Epoch: e, State: fsm.ChainSealing, Cuts: found.cuts})
		}
	}
	return fsm.WithChains(c.Apply(s), unknown)
}

func (c *Changes) known(s *fsm.State) (chains []fsm.Chain) {
	for e, found := range c.compacted {
		if old, ok := s.Chain(e); ok {
			next := *old
			next.Cuts = slices.Clone(found.cuts)
			next.Compaction = fsm.Compaction{Version: old.Compaction.Version + 1}
			chains = append(chains, next)
		}
	}
	return chains
}

// Cuts returns the cuts of a compacted chain from its first fragment on; nil for any other chain.
func (c *Changes) Cuts(e fragment.Epoch) []fsm.Cut {
	if c == nil || c.compacted[e] == nil {
		return nil
	}
	return slices.Clone(c.compacted[e].cuts)
}

// Retired returns the chains that were retired, in order.
func (c *Changes) Retired() []fragment.Epoch { return slices.Sorted(maps.Keys(c.retired)) }

// IsRetired reports whether a chain is among those of Retired.
func (c *Changes) IsRetired(e fragment.Epoch) bool {
	_, ok := c.retired[e]
	return ok
}

// Complete returns a Finder's result with the stays in the chain's compacted cuts. It does not change x.
func (c *Changes) Complete(x *offline.FoundChain) *offline.FoundChain {
	if c == nil || c.compacted[x.Epoch] == nil {
		return x
	}
	stays := make(map[fragment.Attachment]offline.FoundStay)
	for _, s := range x.Stays {
		stays[s.Attachment] = s
	}
	for attachment, earlier := range c.compacted[x.Epoch].stays {
		if !earlier.unknown {
			continue
		}
		s, later := stays[attachment]
		if !later {
			s = earlier.FoundStay
		}
		s.Attached = cmp.Or(s.Attached, earlier.Attached)
		s.First = earlier.First
		s.End = max(s.End, earlier.End)
		s.Generation = max(s.Generation, earlier.Generation)
		s.Key = cmp.Or(s.Key, earlier.Key)
		s.KafkaBatches = s.KafkaBatches || earlier.KafkaBatches
		s.KeyVersions = s.KeyVersions || earlier.KeyVersions
		stays[attachment] = s
	}
	completed := *x
	completed.Stays = slices.SortedFunc(maps.Values(stays), func(a, b offline.FoundStay) int { return cmp.Compare(a.Attachment, b.Attachment) })
	completed.LastAttachments = maps.Clone(x.LastAttachments)
	for _, s := range completed.Stays {
		completed.LastAttachments[s.Log] = max(completed.LastAttachments[s.Log], s.Attachment)
	}
	return &completed
}

// Kept returns the LSNs of an attachment that collection has left, as far as it had them. The last range may have
// no end. It reports false if an index is lost, so that a missing entry may as well be lost.
func (c *Changes) Kept(x fragment.SharedExtent) (_ fsm.Ranges, certain bool) {
	all := fsm.Ranges{{From: 1, To: fsm.NoEnd}}
	found := c.compacted[x.Epoch]
	switch {
	case c.IsRetired(x.Epoch):
		return nil, true
	case found == nil:
		return all, true
	case found.lostIndex:
		return all, false
	}
	last := found.last[x.Log]
	if x.Attachment > last.Attachment {
		return all, true
	}
	var kept fsm.Ranges
	if s := found.stays[x.Attachment]; s != nil {
		kept = slices.Clone(s.kept)
	}
	if x.Attachment == last.Attachment {
		kept = extended(kept, fsm.Range{From: last.End, To: fsm.NoEnd})
	}
	return kept, true
}

// missingIndex refers to an index that the bucket lacks.
func missingIndex(key string) fsm.Ref { return fsm.Ref{Key: key, Size: 1} }
