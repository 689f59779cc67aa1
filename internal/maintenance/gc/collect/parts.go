package collect

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// part judges a copy of an index part. A new root has only parts of its own, and parts of a root that the
// metadata name. So a part is dead for good once its own root can no longer be committed, and no named root has it.
func (f *finder) part(ctx context.Context, e fragment.Epoch, id checked.PartID) (Reason, error) {
	c, known := f.state.Chain(e)
	switch {
	case !known || f.mayBeCommitted(c, id):
		return "", nil
	case c.Retired:
		return Retired, nil
	}
	if named, err := f.named(ctx, c, id); named {
		return "", err
	}
	return Unreferenced, nil
}

// mayBeCommitted reports whether the metadata may yet name the root that a part was written for.
func (f *finder) mayBeCommitted(c *fsm.Chain, id checked.PartID) bool {
	if !id.Job.IsZero() {
		return f.unfinished(c, id.Job)
	}
	i := chainmeta.CutAt(c, id.To-1)
	return !c.Retired && (i == len(c.Cuts) || !c.Cuts[i].Compacted())
}

// unfinished reports whether a compaction is running, or began after the state.
func (f *finder) unfinished(c *fsm.Chain, job fragment.Job) bool {
	return job == c.Compaction.Job || job.Compare(fragment.Job(checkpoint.Of(f.state))) > 0
}

// chainParts is what a finder has read of one chain's roots.
type chainParts struct {
	epoch fragment.Epoch
	roots []fragment.IndexRef // see indexesOf
	read  []bool              // for each of them
	named map[checked.PartID]bool
	lost  bool // a root cannot be read, so all parts are kept
}

// named reports whether a root of the chain has a part. A root inherits only from earlier ones, so those that
// end before the part's own are not read. It is true with every error, and an error is returned only once per chain.
func (f *finder) named(ctx context.Context, c *fsm.Chain, id checked.PartID) (bool, error) {
	p := &f.parts
	if p.epoch != c.Epoch {
		roots := indexesOf(c)
		*p = chainParts{epoch: c.Epoch, roots: roots, read: make([]bool, len(roots)), named: make(map[checked.PartID]bool)}
	}
	for i := chainmeta.CutAt(c, id.To-1); i < len(p.roots) && !p.lost && !p.named[id]; i++ {
		if p.read[i] {
			continue
		}
		ids, cached := f.cache.parts[p.roots[i]]
		if !cached {
			x, err := indexstore.Open(ctx, f.store, p.roots[i])
			if err != nil {
				p.lost = true
				return true, f.unreadIndex(ctx, err, fmt.Sprintf("the index parts of chain %d", uint64(c.Epoch)))
			}
			ids = f.noteRoot(p.roots[i], x.Root)
		}
		p.read[i] = true
		for _, id := range ids {
			p.named[id] = true
		}
	}
	return p.lost || p.named[id], nil
}

// noteRoot returns the parts of an index, and offers them to the cache. root is nil if it has none.
func (f *finder) noteRoot(ref fragment.IndexRef, root *indexstore.Root) (ids []checked.PartID) {
	for _, p := range root.Parts() {
		ids = append(ids, p.ID)
	}
	f.cache.putParts(ref, ids)
	f.unread = 0
	return ids
}

// indexesOf returns the indexes of a chain's cuts and of its seal.
func indexesOf(c *fsm.Chain) (all []fragment.IndexRef) {
	for _, cut := range c.Cuts {
		all = append(all, cut.Index)
	}
	if c.Seal.Index.Key != "" {
		all = append(all, c.Seal.Index)
	}
	return all
}
