package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/checkpoint"
	"github.com/wpd-io/wpd/internal/gc/collect"
	"github.com/wpd-io/wpd/internal/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// ErrUnfinished means that the first backup into a bucket has not committed.
var ErrUnfinished = errors.New("the bucket holds only the beginning of a backup: run wpd backup again")

// IsCopy reports whether a bucket is a backup copy that no recovery has taken over.
func IsCopy(ctx context.Context, store segment.Store) (bool, error) {
	r, err := newestRecord(ctx, store)
	return r.isCopy(), err
}

// NeedsRecovery is IsCopy, and also true until the recovery that took the copy over has claimed
// its incarnation. A stateless node would otherwise continue the copy as if it were the original.
func NeedsRecovery(ctx context.Context, store segment.Store) (bool, error) {
	r, err := newestRecord(ctx, store)
	if err != nil || r == nil || r.isCopy() {
		return r.isCopy(), err
	}
	for _, err := range store.List(ctx, fragment.IncarnationsPrefix(), fragment.IncarnationKey(r.Incarnation)) {
		return false, err
	}
	return true, nil
}

// Origin names the recovery that made a cluster's bucket out of a backup copy; "" if none did.
func Origin(ctx context.Context, store segment.Store) (string, error) {
	r, err := newestRecord(ctx, store)
	if err != nil || r == nil {
		return "", err
	}
	return r.Nonce, nil
}

// Open returns a *View of a backup copy, and any other bucket as it is. Errors: ErrUnfinished.
func Open(ctx context.Context, store segment.Store) (segment.Store, error) {
	r, err := newestRecord(ctx, store)
	switch {
	case err != nil:
		return nil, err
	case !r.isCopy():
		return store, nil
	case r.Backup == nil:
		return nil, ErrUnfinished
	}
	v := &View{Store: store}
	v.record.Store(r)
	return v, nil
}

// View shows the last committed backup of a copy, and hides what a later run has stored.
// It moves on to the newest record whenever the checkpoints are listed, so that the
// staleness check sees the backups that were committed meanwhile.
type View struct {
	segment.Store
	record atomic.Pointer[record]
}

// ReadRange implements segment.Store.
func (v *View) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if v.record.Load().uncommitted(key) {
		return nil, 0, fmt.Errorf("%s is not part of the backup: %w", key, fs.ErrNotExist)
	}
	return v.Store.ReadRange(ctx, key, offset, length)
}

// List implements segment.Store.
func (v *View) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if prefix == checkpoint.Prefix {
			r, err := newestRecord(ctx, v.Store)
			if err != nil {
				yield("", err)
				return
			}
			v.record.Store(r)
		}
		r := v.record.Load()
		for key, err := range v.Store.List(ctx, prefix, after) {
			if (err != nil || !r.uncommitted(key)) && !yield(key, err) {
				return
			}
		}
	}
}

// TakeOver ends the bucket's life as a copy, for a recovery. It deletes what an unfinished
// run has stored, because the recovered chains need those keys. A backup that still runs
// can no longer commit, and later ones are refused. store is the bucket below the view.
func (v *View) TakeOver(ctx context.Context, store collect.Store) error {
	r, err := newestRecord(ctx, store)
	if err == nil && r.isCopy() && r.State == stateCopying {
		if r, err = r.append(ctx, store, stateCopying, r.Backup); err == nil {
			err = deleteWhere(ctx, store, "", r.uncommitted)
		}
	}
	if err == nil && r.isCopy() {
		r, err = r.append(ctx, store, stateRecovered, r.Backup)
	}
	if err != nil {
		return fmt.Errorf("take over the backup copy: %w", err)
	}
	v.record.Store(r)
	return nil
}

// uncommitted reports whether an object lies beyond the committed backup. r may be nil.
func (r *record) uncommitted(key string) bool {
	if !r.isCopy() || r.Backup == nil {
		return false
	}
	committed := checkpoint.ID{Incarnation: r.Incarnation, Index: r.Backup.Index}
	beyond := func(e fragment.Epoch, to uint64) bool {
		return !r.Backup.sealed(e) && to > r.Backup.Tails[uint64(e)]
	}
	if e, n, err := fragment.ParseChainKey(key); err == nil {
		return beyond(e, n+1)
	}
	if e, _, to, _, err := fragment.ParseIndexKey(key); err == nil {
		return beyond(e, to)
	}
	if e, id, ok := indexstore.ParsePartKey(key); ok {
		if id.Job.IsZero() {
			return beyond(e, id.To)
		}
		return checkpoint.ID(id.Job).Compare(committed) > 0
	}
	if _, id, err := fragment.ParsePackKey(key); err == nil {
		return checkpoint.ID(id.Job).Compare(committed) > 0
	}
	id, ok := checkpoint.ParseKey(key)
	return ok && id.Compare(committed) > 0
}
