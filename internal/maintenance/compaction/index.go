package compaction

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// cutIndex is the index of a cut without its state parts, which a compaction passes on as they are.
type cutIndex struct {
	*fragment.Index
	root *indexstore.Root // nil: Index has the whole states
}

// readIndex reads the index of the last of cuts. Errors: those of segment.ReadIndex.
func readIndex(ctx context.Context, store segment.Store, c segment.Chain, cuts []fragment.Cut) (cutIndex, error) {
	opened, err := indexstore.Open(ctx, store, cuts[len(cuts)-1].Index)
	return completeIndex(ctx, store, c, cuts, opened, err)
}

// readIndex takes the turn before it reads parts or rebuilds an index, because the metadata do not tell their size.
func (p *pass) readIndex(ctx context.Context, c segment.Chain, cuts []fragment.Cut) (cutIndex, error) {
	opened, err := indexstore.Open(ctx, p.indexes, cuts[len(cuts)-1].Index)
	if opened.Whole == nil {
		if err := p.takeTurn(ctx); err != nil {
			return cutIndex{}, err
		}
	}
	return completeIndex(ctx, p.indexes, c, cuts, opened, err)
}

// completeIndex is readIndex after the outcome of indexstore.Open.
func completeIndex(ctx context.Context, store segment.Store, c segment.Chain, cuts []fragment.Cut, opened indexstore.Index, err error) (cutIndex, error) {
	cut := cuts[len(cuts)-1]
	var x *fragment.Index
	if err == nil {
		x, err = opened.ReadRows(ctx, store)
	}
	mustRebuild := errs.Damaged(err) && !cut.Compacted()
	overlaps := err == nil && x.From < cut.From
	if mustRebuild || overlaps {
		x, err = segment.ReadIndex(ctx, store, c, cuts)
		return cutIndex{Index: x}, err
	}
	return cutIndex{x, opened.Root}, err
}

// superseded reports whether a compacted cut follows the run. The producers at the run's end are then
// never read again: only a cut that is not compacted, or the seal, is rebuilt from the cut before it.
func (r *run) superseded() bool {
	i := slices.IndexFunc(r.chain.Cuts, func(c fragment.Cut) bool { return c.From == r.to })
	return i >= 0 && r.chain.Cuts[i].Compacted()
}

// dropsStateParts reports whether a job on the run would free the parts that hold its producers.
func (j *job) dropsStateParts() bool {
	return len(j.run.stateParts) > 0 && j.run.superseded()
}

// writeIndex stores both copies of the index, after it has made sure that they decode: the
// fragments that the index replaces will be deleted.
func (j *job) writeIndex(ctx context.Context, x *fragment.Index) (fragment.IndexRef, error) {
	states := j.run.stateParts
	if j.run.superseded() {
		x.States, states = indexstore.Ends(x.States), nil
	}
	w := indexstore.Writer{Cluster: j.run.cluster, Epoch: j.epoch, Job: j.id, Create: j.createPart, Serial: true}
	_, o, err := w.WriteRows(ctx, x, states)
	if err != nil {
		return fragment.IndexRef{}, err
	}
	keys := fragment.CompactedIndexKeys(j.epoch, j.id)
	if _, err := indexstore.Decode(keys[0], slices.Concat(o.Parts...)); err != nil {
		return fragment.IndexRef{}, fmt.Errorf("encode %s: %w", keys[0], err)
	}
	for _, key := range keys {
		if err := j.create(ctx, key, o); err != nil {
			return fragment.IndexRef{}, err
		}
	}
	return fragment.IndexRef{Key: keys[0], Size: uint64(o.Size), Checksum: fragment.Checksum(o.Parts...)}, nil
}

func (j *job) createPart(ctx context.Context, key string, data ...[]byte) error {
	part := slices.Concat(data...)
	if _, err := indexstore.DecodePart(key, part); err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	return j.create(ctx, key, fragment.Object{Parts: [][]byte{part}, Size: len(part)})
}
