package collect

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/checkpoint"
	"github.com/wpd-io/wpd/internal/indexstore"
)

// part judges a copy of an index part. A new root has only parts of its own, and parts of a root that the
// metadata name. So a part is dead for good once its own root can no longer be committed, and no named root has it.
func (f *finder) part(ctx context.Context, e fragment.Epoch, id indexstore.PartID) (Reason, error) {
	c, known := f.state.Chain(e)
	switch {
	case !known || f.mayBeCommitted(c, id):
		return "", nil
	case c.Retired:
		return Retired, nil
	}
	if f.partsOf != e {
		f.partsOf = e
		if err := f.loadParts(ctx, c); err != nil {
			return "", err
		}
	}
	if f.namedParts == nil || f.namedParts[id] {
		return "", nil
	}
	return Unreferenced, nil
}

// mayBeCommitted reports whether the metadata may yet name the root that a part was written for.
func (f *finder) mayBeCommitted(c *fsm.Chain, id indexstore.PartID) bool {
	if !id.Job.IsZero() {
		return f.unfinished(c, id.Job)
	}
	i := cutAt(c, id.To-1)
	return !c.Retired && (i == len(c.Cuts) || !c.Cuts[i].Compacted())
}

// unfinished reports whether a compaction is running, or began after the state.
func (f *finder) unfinished(c *fsm.Chain, job fragment.Job) bool {
	return job == c.Compaction.Job || job.Compare(fragment.Job(checkpoint.Of(f.state))) > 0
}

// loadParts sets namedParts, or leaves it nil if a root cannot be read.
func (f *finder) loadParts(ctx context.Context, c *fsm.Chain) error {
	f.namedParts = nil
	named := make(map[indexstore.PartID]bool)
	for _, ref := range indexesOf(c) {
		if _, known := f.parts[ref]; !known {
			x, err := indexstore.Open(ctx, f.store, indexstore.Ref(ref))
			if err != nil {
				return f.unreadIndex(ctx, err, fmt.Sprintf("the index parts of chain %d", uint64(c.Epoch)))
			}
			f.noteRoot(ref, x.Root)
		}
		for _, id := range f.parts[ref] {
			named[id] = true
		}
	}
	f.namedParts = named
	return nil
}

// noteRoot remembers the parts of an index. root is nil if it has none.
func (f *finder) noteRoot(ref fsm.Ref, root *indexstore.Root) {
	var ids []indexstore.PartID
	for _, p := range root.Parts() {
		ids = append(ids, p.ID)
	}
	f.parts[ref] = ids
	f.unread = 0
}

// indexesOf returns the indexes of a chain's cuts and of its seal.
func indexesOf(c *fsm.Chain) (all []fsm.Ref) {
	for _, cut := range c.Cuts {
		all = append(all, cut.Index)
	}
	if c.Seal.Index.Key != "" {
		all = append(all, c.Seal.Index)
	}
	return all
}
