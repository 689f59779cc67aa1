package segment

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Each function here reads from the index of the last of cuts, of which there must be one. If that is
// damaged or missing, it is rebuilt from the chain. An error that matches fragment.ErrCorrupt means
// that it is lost and cannot be rebuilt.

// rowsAt returns as much of the index as has a log's end, and an attachment's first row that ends after lsn.
func (r *Reader) rowsAt(ctx context.Context, v View, cuts []fragment.Cut, k Stay, lsn fragment.LSN) (*fragment.Index, error) {
	x, err := r.open(ctx, v, cuts)
	if err != nil || x.Root == nil {
		return x.Whole, err
	}
	block, err := r.block(ctx, x.Root.Epoch, x.Root.Rows, indexstore.Position{Log: k.Log, Attachment: k.Attachment, LSN: lsn})
	if errs.Damaged(err) {
		return r.rebuild(ctx, v, cuts, err)
	}
	return block, err
}

// stateAt returns a log's state with its producers.
func (r *Reader) stateAt(ctx context.Context, v View, cuts []fragment.Cut, log fragment.LogID) (fragment.LogState, bool, error) {
	x, err := r.open(ctx, v, cuts)
	if err == nil && x.Root != nil {
		s, found, damage := r.stateInBlocks(ctx, x.Root, log)
		if !errs.Damaged(damage) {
			return s, found, damage
		}
		x.Whole, err = r.rebuild(ctx, v, cuts, damage)
	}
	if err != nil {
		return fragment.LogState{}, false, err
	}
	s, found := x.Whole.State(log)
	return s, found, nil
}

func (r *Reader) stateInBlocks(ctx context.Context, root *indexstore.Root, log fragment.LogID) (fragment.LogState, bool, error) {
	rows, err := r.block(ctx, root.Epoch, root.Rows, indexstore.Position{Log: log})
	if err != nil {
		return fragment.LogState{}, false, err
	}
	end, found := rows.State(log)
	if !found {
		return fragment.LogState{}, false, nil
	}
	states, err := r.block(ctx, root.Epoch, root.States, indexstore.Position{Log: log})
	if err != nil {
		return fragment.LogState{}, false, err
	}
	producers, _ := states.State(log)
	return indexstore.WithProducers(end, producers), true, nil
}

// wholeIndex returns all of the index. It reads every part of a split one, past the caches.
func (r *Reader) wholeIndex(ctx context.Context, v View, cuts []fragment.Cut) (*fragment.Index, error) {
	x, err := r.open(ctx, v, cuts)
	if err != nil {
		return nil, err
	}
	whole, err := x.Read(ctx, r.store)
	if errs.Damaged(err) {
		return r.rebuild(ctx, v, cuts, err)
	}
	return whole, err
}

// open returns the root of the index, or the whole index if it has none or had to be rebuilt.
func (r *Reader) open(ctx context.Context, v View, cuts []fragment.Cut) (indexstore.Index, error) {
	x, err := r.openStored(ctx, cuts[len(cuts)-1])
	if errs.Damaged(err) {
		x.Whole, err = r.rebuild(ctx, v, cuts, err)
	}
	return x, err
}

// openStored is open without rebuilding.
func (r *Reader) openStored(ctx context.Context, cut fragment.Cut) (indexstore.Index, error) {
	// From is part of the name: the range of a seal's index shrinks when it is compacted.
	name := func() string { return fmt.Sprintf("%s@%d", cut.Index.Key, cut.From) }
	return r.cachedIndex(ctx, cacheKey{index: cut.Index.Key}, name, func(ctx context.Context) (indexstore.Index, int, error) {
		x, err := indexstore.Open(ctx, r.throughDisk(r.store, cut.Index, 0), cut.Index)
		if x.Whole != nil {
			x.Whole = withoutOverlap(x.Whole, cut)
		}
		return x, int(cut.Index.Size), err
	})
}

// block returns the block of parts that would have a position, or an empty index. Roots that share a
// part also share its blocks in the cache.
func (r *Reader) block(ctx context.Context, e fragment.Epoch, parts []indexstore.Part, at indexstore.Position) (*fragment.Index, error) {
	id, b, found := indexstore.Find(parts, at)
	if !found {
		return &fragment.Index{}, nil
	}
	return r.firstBlock(ctx, e, id, b, func() []indexstore.Block { return r.runFrom(e, parts, id, b) })
}

// firstBlock returns b. If the cache lacks it, one request fetches the blocks that run returns, which begin with b.
func (r *Reader) firstBlock(ctx context.Context, e fragment.Epoch, id checked.PartID, b indexstore.Block, run func() []indexstore.Block) (*fragment.Index, error) {
	name := func() string { return fmt.Sprintf("%s@%d", id.Keys(e)[0], b.Offset) }
	x, err := r.cachedIndex(ctx, blockKey(e, id, b), name, func(ctx context.Context) (indexstore.Index, int, error) {
		x, err := r.readBlocks(ctx, e, id, run())
		return indexstore.Index{Whole: x}, int(b.Length), err
	})
	return x.Whole, err
}

// cachedIndex returns an index, a root or a block from the cache. Otherwise it calls read, once for all
// concurrent callers with the same name. read also returns the encoded size.
func (r *Reader) cachedIndex(ctx context.Context, key cacheKey, name func() string, read func(context.Context) (indexstore.Index, int, error)) (indexstore.Index, error) {
	if x, ok := r.cache.index(key); ok {
		return x, nil
	}
	got, err := r.once(ctx, name(), func(ctx context.Context) (any, error) {
		if x, ok := r.cache.index(key); ok { // cached in the meantime
			return x, nil
		}
		x, size, err := read(ctx)
		if err == nil {
			r.cache.putIndex(key, x, size)
		}
		return x, err
	})
	if err != nil {
		return indexstore.Index{}, err
	}
	return got.(indexstore.Index), nil
}

// rebuild makes the whole index from the chain, after damage to the stored one.
func (r *Reader) rebuild(ctx context.Context, v View, cuts []fragment.Cut, damage error) (*fragment.Index, error) {
	cut := cuts[len(cuts)-1]
	got, err := r.once(ctx, fmt.Sprintf("rebuild %s@%d", cut.Index.Key, cut.From), func(ctx context.Context) (any, error) {
		if x, ok := r.cache.index(cacheKey{index: cut.Index.Key}); ok && x.Whole != nil { // rebuilt in the meantime
			return x.Whole, nil
		}
		return r.rebuildOnce(ctx, v, cuts, damage)
	})
	if err != nil {
		return nil, err
	}
	return got.(*fragment.Index), nil
}

// rebuildOnce makes the staleness check with the view that led the rebuild, because callers with other
// views share the result.
func (r *Reader) rebuildOnce(ctx context.Context, v View, cuts []fragment.Cut, damage error) (*fragment.Index, error) {
	cut := cuts[len(cuts)-1]
	var attached func() []Stay
	if v.Sealed != nil && len(cuts) > len(v.Cuts) {
		attached = v.Attached
	}
	var x loadedIndex
	err := damage
	if !cut.Compacted() {
		x, err = rebuildIndex(ctx, r.store, v.Chain, cuts, attached)
	}
	lost := errs.Damaged(err)
	if (lost || err == nil) && v.Fresh != nil {
		if err := v.Fresh(ctx); err != nil {
			return nil, err
		}
	}
	switch {
	case lost: // not wrapped: to callers, fs.ErrNotExist means that the log does not exist
		return nil, &fragment.CorruptError{Object: cut.Index.Key, Reason: err.Error()}
	case err != nil:
		return nil, err
	}
	x.EndsEarly = x.rebuilt.unaccounted || x.rebuilt.run > 0
	// An incomplete index is not cached, so that objects which are put back can be read at
	// once. Neither is a seal's index that was rebuilt without its compacted range.
	if !x.rebuilt.incomplete() && cut.From < cut.To {
		r.cache.putIndex(cacheKey{index: cut.Index.Key}, indexstore.Index{Whole: x.Index}, encodeIndex(v.Chain, x.Index).Size)
	}
	return x.Index, nil
}

// encodeIndex returns an index as one object, however large.
func encodeIndex(c Chain, x *fragment.Index) fragment.Object {
	return indexstore.Encode(c.Cluster, c.Epoch, x)
}
