package reindex

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Commands returns the commands that give a sealed chain the indexes of the result.
func (r Result) Commands(c *fsm.Chain) (all []*fsmpb.Command) {
	has := make(map[fragment.Cut]bool)
	for _, cut := range c.Cuts {
		has[cut] = true
	}
	seal := fsm.Seal{At: r.Seal.To, Index: r.Seal.Index}
	for _, cut := range r.Cuts {
		if !has[cut] {
			all = append(all, fsm.NewReplaceIndexes(c.Epoch, &cut, seal))
		}
	}
	if len(all) == 0 && seal != c.Seal {
		all = append(all, fsm.NewReplaceIndexes(c.Epoch, nil, seal))
	}
	return all
}

// jobOf returns the job that names the new objects of a draft.
func (r *rebuild) jobOf(d *draft) fragment.Job {
	if d.job.IsZero() {
		r.jobs++
		d.job = fragment.Job{Incarnation: r.Incarnation, Index: r.jobs}
	}
	return d.job
}

// write stores the index of a draft. An index that is not compacted usually gets the bytes and keys of the lost one.
func (r *rebuild) write(ctx context.Context, d *draft) (fragment.Cut, *indexstore.Root, error) {
	x := d.index
	e := r.Chain.Epoch
	w := indexstore.Writer{Cluster: r.Chain.Cluster, Epoch: e, Create: r.putPart}
	// By older metadata, such as those of a backup's runs, a part without a job is dead if it ends with a compacted cut.
	if x.Compacted || x.From == x.To && r.before.Compacted {
		w.Job = r.jobOf(d)
	}
	stored, o, err := w.Write(ctx, x, r.beforeParts)
	if err != nil {
		return fragment.Cut{}, nil, err
	}
	ref := refOf(fragment.IndexKey(e, x.From, x.To, fragment.Checksum(o.Parts...)), o.Parts...)
	if x.Compacted {
		ref.Key = fragment.CompactedIndexKeys(e, w.Job)[0]
	}
	if _, err := indexstore.Decode(ref.Key, slices.Concat(o.Parts...)); err != nil {
		return fragment.Cut{}, nil, fmt.Errorf("encode: %w", err)
	}
	for _, key := range ref.Keys() {
		if err := put(ctx, r.store, key, o.Parts...); err != nil {
			return fragment.Cut{}, nil, err
		}
	}
	for _, p := range stored.Root.Parts() {
		delete(r.indexes.lostParts, p.ID)
	}
	return fragment.Cut{From: x.From, To: x.To, Index: ref}, stored.Root, nil
}

func (r *rebuild) putPart(ctx context.Context, key string, data ...[]byte) error {
	if _, err := indexstore.DecodePart(key, slices.Concat(data...)); err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	return put(ctx, r.store, key, data...)
}

// put stores an object in place of a damaged one. It compares the bytes itself, because a create may compare only
// both ends of an object. If put is interrupted, the object is missing, which is no worse than damaged.
func put(ctx context.Context, store Store, key string, parts ...[]byte) error {
	data := slices.Concat(parts...)
	there, _, err := store.ReadRange(ctx, key, 0, int64(len(data))+1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return errs.Object("read", key, err)
	case bytes.Equal(there, data):
		return nil
	default:
		if err := store.Delete(ctx, key); err != nil {
			return errs.Object("delete", key, err)
		}
	}
	if err := store.Create(ctx, key, data); err != nil {
		return errs.Object("create", key, err)
	}
	return nil
}

func refOf(key string, parts ...[]byte) fragment.IndexRef {
	ref := fragment.IndexRef{Key: key, Checksum: fragment.Checksum(parts...)}
	for _, p := range parts {
		ref.Size += uint64(len(p))
	}
	return ref
}
