package segment

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
)

// Compacted reports whether the cut is the result of a compaction. Then only the objects
// that its index lists are kept, and the chain cannot rebuild that index.
func (c Cut) Compacted() bool {
	_, _, err := fragment.ParsePackKey(c.Index.Key)
	return err == nil
}

// ReadIndex returns the index of the last of cuts, which must begin with the chain's first.
// It bypasses every cache. A damaged or missing index is read from its second copy if the cut
// is compacted, and otherwise rebuilt from the chain, provided that no object is lost there.
// Errors: fs.ErrNotExist and fragment.ErrCorrupt if that fails too; the store's.
func ReadIndex(ctx context.Context, store Store, c Chain, cuts []Cut) (*fragment.Index, error) {
	x, rebuilt, err := loadIndex(ctx, store, c.valid(), cuts, nil)
	if err == nil && rebuilt != nil && rebuilt.incomplete() {
		return nil, &fragment.CorruptError{Object: cuts[len(cuts)-1].Index.Key,
			Reason: "it is damaged or missing, and so are fragments that it would be rebuilt from"}
	}
	return x, err
}

// withoutOverlap returns the index of a cut without its rows from before that cut. A recovery by
// a release up to feature level 5 can leave a seal whose index repeats the chain's last cuts.
// Compaction would copy those rows twice.
func withoutOverlap(x *fragment.Index, cut Cut) *fragment.Index {
	if x.From >= cut.From || cut.From == cut.To {
		return x // a seal whose range is compacted has an empty cut, and supplies only states
	}
	t := newTally(cut.From)
	t.addRows(x, cut.From)
	rest := t.index()
	rest.To, rest.States = x.To, x.States
	return rest
}

// readCompacted reads a compacted index from either of its copies.
func readCompacted(ctx context.Context, store Store, ref Ref) (x *fragment.Index, err error) {
	e, id, err := fragment.ParsePackKey(ref.Key)
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, key := range fragment.CompactedIndexKeys(e, id.Job) {
		ref.Key = key
		err := rereading(func() (err error) {
			x, err = readIndex(ctx, store, ref)
			return err
		})
		if !errs.Damaged(err) {
			return x, err
		}
		failures = append(failures, err)
	}
	return nil, fmt.Errorf("neither copy of a compacted index can be read: %w; %w", failures[0], failures[1])
}
