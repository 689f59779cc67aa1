package segment

import (
	"context"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// ReadIndex returns the index of the last of cuts, which must begin with the chain's first.
// It bypasses every cache. A damaged or missing index is read from its second copy if the cut
// is compacted, and otherwise rebuilt from the chain, provided that no object is lost there.
// Errors: fs.ErrNotExist and fragment.ErrCorrupt if that fails too; the store's.
func ReadIndex(ctx context.Context, store Store, c Chain, cuts []fragment.Cut) (*fragment.Index, error) {
	x, err := loadComplete(ctx, store, c, cuts, indexstore.Index.Read)
	return x.Index, err
}

// loadedIndex is an index, and where it came from.
type loadedIndex struct {
	*fragment.Index
	root    *indexstore.Root // set if it was read from parts
	rebuilt *findings        // set if it was rebuilt from the chain
}

// indexReader reads all of an index, or only its rows.
type indexReader func(indexstore.Index, context.Context, checked.Store) (*fragment.Index, error)

// loadComplete is loadIndex, but fails if the index had to be rebuilt and objects are lost.
func loadComplete(ctx context.Context, store Store, c Chain, cuts []fragment.Cut, read indexReader) (loadedIndex, error) {
	x, err := loadIndex(ctx, store, c.valid(), cuts, read)
	if err == nil && x.rebuilt != nil && x.rebuilt.incomplete() {
		return loadedIndex{}, &fragment.CorruptError{Object: cuts[len(cuts)-1].Index.Key,
			Reason: "it is damaged or missing, and so are fragments that it would be rebuilt from"}
	}
	return x, err
}

// loadIndex reads the index of the last of cuts, and rebuilds it if it is damaged or missing.
func loadIndex(ctx context.Context, store Store, c Chain, cuts []fragment.Cut, read indexReader) (loadedIndex, error) {
	if len(cuts) == 0 {
		return loadedIndex{Index: &fragment.Index{From: 1, To: 1}}, nil
	}
	last := cuts[len(cuts)-1]
	var x *fragment.Index
	stored, err := indexstore.Open(ctx, store, last.Index)
	if err == nil {
		x, err = read(stored, ctx, store)
	}
	switch {
	case err == nil:
		return loadedIndex{Index: withoutOverlap(x, last), root: stored.Root}, nil
	case errs.Damaged(err) && !last.Compacted():
		return rebuildIndex(ctx, store, c, cuts, nil)
	}
	return loadedIndex{}, err
}

// rebuildIndex makes the index of the last of cuts from the chain, on top of the previous cut. attached
// is set if that cut ends at the seal. If objects of unknown content are lost there, the attached logs
// skip LSNs, as in Seal.
func rebuildIndex(ctx context.Context, store Store, c Chain, cuts []fragment.Cut, attached func() []Stay) (loadedIndex, error) {
	before, last := cuts[:len(cuts)-1], cuts[len(cuts)-1]
	base, err := loadIndex(ctx, store, c, before, indexstore.Index.Read)
	if err != nil {
		return loadedIndex{}, err
	}
	var stays []Stay
	if attached != nil {
		stays = attached()
	}
	f := newFindings(c.Epoch, last.From, base.Index, stays)
	if base.rebuilt != nil {
		f.carry(base.rebuilt)
		f.lost = base.rebuilt.lost // the states that this index starts from may lack something
	}
	err = readSure(ctx, store, c, last.From, last.To, isLost, func(l link) {
		if l.head.Kind == fragment.KindSeal { // a stale sealer put it where a fragment was collected
			l.damage = fs.ErrNotExist
		}
		f.add(l)
	})
	if err != nil {
		return loadedIndex{}, err
	}
	if attached != nil {
		f.skipUnaccounted()
	}
	return loadedIndex{Index: f.index(last.To), rebuilt: f}, nil
}

// withoutOverlap returns the index of a cut without its rows from before that cut. A recovery by
// a release up to feature level 5 can leave a seal whose index repeats the chain's last cuts.
// Compaction would copy those rows twice.
func withoutOverlap(x *fragment.Index, cut fragment.Cut) *fragment.Index {
	if x.From >= cut.From || cut.From == cut.To || cut.Compacted() {
		return x // a seal whose range is compacted has an empty cut, and supplies only states
	}
	t := newTally(cut.From)
	t.addRows(x, cut.From)
	rest := t.index()
	rest.To, rest.States = x.To, x.States
	return rest
}

// writeIndex stores an index. before are the state parts of the cut before it. Equal input gives equal
// keys and bytes, so a retry or a second sealer finds its own objects and succeeds.
func writeIndex(ctx context.Context, store Store, c Chain, x *fragment.Index, before []indexstore.Part) (fragment.IndexRef, indexstore.Index, error) {
	stored, o, err := indexWriter(store, c).Write(ctx, x, before)
	if err != nil {
		return fragment.IndexRef{}, stored, err
	}
	ref, err := createIndex(ctx, store, x, o)
	return ref, stored, err
}

func indexWriter(store Store, c Chain) indexstore.Writer {
	return indexstore.Writer{Cluster: c.Cluster, Epoch: c.Epoch, Create: store.Create}
}

// createIndex stores o, which is x as a whole or its root.
func createIndex(ctx context.Context, store Store, x *fragment.Index, o fragment.Object) (fragment.IndexRef, error) {
	sum := fragment.Checksum(o.Parts...)
	ref := fragment.IndexRef{Key: fragment.IndexKey(o.Head.Epoch, x.From, x.To, sum), Size: uint64(o.Size), Checksum: sum}
	if err := store.Create(ctx, ref.Key, o.Parts...); err != nil {
		return fragment.IndexRef{}, fmt.Errorf("create index %s: %w", ref.Key, err)
	}
	return ref, nil
}
