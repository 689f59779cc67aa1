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
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// chainsAtOnce bounds the chains that are examined at the same time. Each holds one index in memory.
const chainsAtOnce = 8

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
	// 1. Find the chains whose cuts in the base lead to objects that a later compaction has replaced.
	compacted, err := r.compactedChains(ctx)
	if err != nil {
		return nil, err
	}

	// 2. With metadata that are new enough, a missing object is lost. Only a whole sweep shows that they are not, and
	// that the checkpoints are old ones that were put back.
	if !r.Unproven {
		if !anySwept(compacted) {
			return nil, nil
		}
		r.Unproven = true
		if compacted, err = r.compactedChains(ctx); err != nil {
			return nil, err
		}
	}

	// 3. Find the chains of which only the opening and the seal are left.
	epochs, err := r.Epochs(ctx)
	if err != nil {
		return nil, err
	}
	retired, err := examineAll(ctx, epochs, r.retired)
	if err != nil || len(compacted)+len(retired) == 0 {
		return nil, err
	}
	return &Changes{compacted: compacted, retired: retired}, nil
}

func anySwept(chains map[fragment.Epoch]*compactedChain) bool {
	for _, c := range chains {
		if c.swept {
			return true
		}
	}
	return false
}

func (r Request) compactedChains(ctx context.Context) (map[fragment.Epoch]*compactedChain, error) {
	later, err := r.compactedLater(ctx)
	if err != nil {
		return nil, err
	}
	return examineAll(ctx, later, r.examine)
}

// examineAll calls examine for several chains at once, and returns the results that are not nil.
func examineAll[T any](ctx context.Context, epochs []fragment.Epoch, examine func(context.Context, fragment.Epoch) (*T, error)) (map[fragment.Epoch]*T, error) {
	all := make(map[fragment.Epoch]*T)
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(chainsAtOnce)
	for _, e := range epochs {
		g.Go(func() error {
			found, err := examine(ctx, e)
			if err != nil {
				return fmt.Errorf("find what was collected from chain %d: %w", uint64(e), err)
			}
			if found != nil {
				mu.Lock()
				defer mu.Unlock()
				all[e] = found
			}
			return nil
		})
	}
	return all, g.Wait()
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
