package backup

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// partsAtOnce bounds the parts of one index that are copied at the same time.
const partsAtOnce = 8

// copyIndex stores the index of the last of cuts, and returns its rows and ends. It is empty if it is lost.
func (p *pass) copyIndex(ctx context.Context, have *inventory, cuts []fragment.Cut) (*fragment.Index, error) {
	ref := cuts[len(cuts)-1].Index
	var b []byte
	var lacking []string
	for _, key := range ref.Keys() {
		var there []byte
		if have.keys[key] {
			var err error
			if there, err = readStoredIndex(ctx, p.ahead.target, key, ref); err != nil && !errs.Damaged(err) {
				return nil, err
			}
		}
		if matches(there, ref) {
			b = there
		} else {
			lacking = append(lacking, key)
		}
	}
	if b == nil {
		var err error
		if b, err = p.readIndex(ctx, have.epoch, cuts); errs.Damaged(err) {
			return &fragment.Index{}, p.salvage(ctx, ref.Key, nil, err, nil)
		} else if err != nil {
			return nil, err
		}
	}
	x, err := indexstore.Decode(ref.Key, b)
	if err != nil {
		return nil, err
	}
	if err := p.copyParts(ctx, have, x.Root); err != nil { // first, so that the target has no root without its parts
		return nil, err
	}
	for _, key := range lacking {
		replace := have.keys[key]
		if err := p.spawn(ctx, len(b), func() error { return p.store(ctx, key, b, replace) }); err != nil {
			return nil, err
		}
	}
	return p.readRows(ctx, x, have.epoch, cuts)
}

func matches(b []byte, ref fragment.IndexRef) bool {
	return uint64(len(b)) == ref.Size && fragment.Checksum(b) == ref.Checksum
}

// readStoredIndex reads one copy of an index or a root, and checks it against the metadata.
func readStoredIndex(ctx context.Context, store segment.Store, key string, ref fragment.IndexRef) ([]byte, error) {
	return readChecked(ctx, store, key, func(key string, b []byte) error {
		if !matches(b, ref) {
			return &fragment.CorruptError{Object: key, Reason: "its size or checksum differs from the metadata"}
		}
		return nil
	})
}

// copyParts stores the copies of a root's parts that the target lacks. root may be nil.
func (p *pass) copyParts(ctx context.Context, have *inventory, root *indexstore.Root) error {
	copies, ctx := errgroup.WithContext(ctx)
	copies.SetLimit(partsAtOnce)
	for _, part := range root.Parts() {
		if err := have.listParts(ctx, p.Target, part.ID.To); err != nil {
			return errors.Join(copies.Wait(), err)
		}
		var lacking []string
		keys := part.ID.Keys(have.epoch)
		for _, key := range keys {
			if !have.keys[key] {
				lacking = append(lacking, key)
				have.keys[key] = true // later roots may share the part
			}
		}
		if doubted := p.Recheck || p.suspect[keys[0]]; doubted && !p.mendedParts[keys[0]] {
			p.mendedParts[keys[0]] = true
			copies.Go(func() error { return p.mendPart(ctx, have.epoch, part.ID) })
		} else if len(lacking) > 0 {
			copies.Go(func() error { return p.copyPart(ctx, have.epoch, part.ID, lacking) })
		}
	}
	return copies.Wait()
}

func (p *pass) copyPart(ctx context.Context, e fragment.Epoch, id checked.PartID, keys []string) error {
	b, err := indexstore.ReadPart(ctx, p.Source, e, id)
	if errs.Damaged(err) {
		return p.mendPart(ctx, e, id)
	}
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := p.store(ctx, key, b, false); err != nil {
			return err
		}
	}
	return nil
}

// mendPart replaces the copies of a part that are damaged or missing in the target.
func (p *pass) mendPart(ctx context.Context, e fragment.Epoch, id checked.PartID) error {
	keys := id.Keys(e)
	err := p.mend(ctx, keys[:], id.Check)
	if errs.Damaged(err) {
		return p.salvage(ctx, keys[0], nil, err, nil)
	}
	return err
}

// readRows returns the rows of an index whose parts have been copied. Parts that the target has lost since
// an earlier run are stored again. If the source has lost them too, the rows come from the fragments.
func (p *pass) readRows(ctx context.Context, x indexstore.Index, e fragment.Epoch, cuts []fragment.Cut) (*fragment.Index, error) {
	rows, err := x.ReadRows(ctx, p.Target)
	if !errs.Damaged(err) {
		return rows, err
	}
	if rows, err = x.ReadRows(ctx, p.Source); err == nil {
		return rows, p.replaceParts(ctx, e, x.Root.Rows)
	}
	if errs.Damaged(err) {
		rows, err = segment.ReadIndex(ctx, p.Source, segment.Chain{Cluster: p.state.Cluster().ID, Epoch: e}, cuts)
	}
	if errs.Damaged(err) {
		return &fragment.Index{}, p.salvage(ctx, cuts[len(cuts)-1].Index.Key, nil, err, nil)
	}
	return rows, err
}

func (p *pass) replaceParts(ctx context.Context, e fragment.Epoch, parts []indexstore.Part) error {
	for _, part := range parts {
		if err := p.mendPart(ctx, e, part.ID); err != nil {
			return err
		}
	}
	return nil
}

// readIndex reads an index or a root from the source. A damaged one is read from its second copy, or
// encoded again from its fragments.
func (p *pass) readIndex(ctx context.Context, e fragment.Epoch, cuts []fragment.Cut) ([]byte, error) {
	ref := cuts[len(cuts)-1].Index
	if b, err := readStoredIndex(ctx, p.ahead.source, ref.Key, ref); !errs.Damaged(err) {
		return b, err
	}
	// Collection is the likely reason, and much cheaper to rule out than a rebuild.
	if err := p.checkFresh(ctx); err != nil {
		return nil, err
	}
	o, err := p.encodeAgain(ctx, e, cuts)
	if err != nil {
		return nil, err
	}
	b := slices.Concat(o.Parts...)
	if !matches(b, ref) {
		return nil, &fragment.CorruptError{Object: ref.Key, Reason: "it is damaged or missing, and its fragments give another index"}
	}
	p.Logger.Warn("an index is damaged or missing in the cluster's bucket; the backup has rebuilt it", "object", ref.Key)
	return b, nil
}

// encodeAgain returns the object that the last of cuts names, as its writer encoded it.
func (p *pass) encodeAgain(ctx context.Context, e fragment.Epoch, cuts []fragment.Cut) (fragment.Object, error) {
	cut, cluster := cuts[len(cuts)-1], p.state.Cluster().ID
	if cut.Compacted() {
		x, err := indexstore.Open(ctx, p.Source, cut.Index)
		switch {
		case err != nil:
			return fragment.Object{}, err
		case x.Root != nil:
			return x.Root.Encode(), nil
		}
		return indexstore.Encode(cluster, e, x.Whole), nil
	}
	x, err := segment.ReadIndex(ctx, p.Source, segment.Chain{Cluster: cluster, Epoch: e}, cuts)
	if err != nil {
		return fragment.Object{}, err
	}
	if o := indexstore.Encode(cluster, e, x); uint64(o.Size) == cut.Index.Size {
		return o, nil
	}
	var before indexstore.Index
	if len(cuts) > 1 {
		if before, err = indexstore.Open(ctx, p.Source, cuts[len(cuts)-2].Index); err != nil {
			return fragment.Object{}, err
		}
	}
	discard := func(context.Context, string, ...[]byte) error { return nil } // the source still has the parts
	writer := indexstore.Writer{Cluster: cluster, Epoch: e, Create: discard}
	_, o, err := writer.Write(ctx, x, before.Root.StateParts())
	return o, err
}
