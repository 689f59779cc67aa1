package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"strings"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// SkipAfter is after how many hidden keys in a row a listing starts again behind them: one page on most stores.
// Only tests change it.
var SkipAfter = 1000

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
	claimed, err := r.hasLaterIncarnation(ctx, store)
	return err == nil && !claimed, err
}

// Origin names the recovery that made a cluster's bucket out of a backup copy; "" if none did.
func Origin(ctx context.Context, store segment.Store) (string, error) {
	r, err := newestRecord(ctx, store)
	if err != nil || r == nil {
		return "", err
	}
	return r.Nonce, nil
}

// Open returns a *View of a backup copy, and any other bucket as it is. Errors: ErrUnfinished, ErrDamaged.
func Open(ctx context.Context, store segment.Store) (segment.Store, error) {
	r, err := usableRecord(ctx, store)
	switch {
	case err != nil:
		return nil, err
	case !r.isCopy():
		return store, nil
	case r.lost != nil:
		return nil, r.lostError()
	case r.Backup == nil:
		return nil, r.unfinished()
	}
	v := &View{Store: store}
	v.record.Store(r)
	return v, nil
}

// View shows one committed backup of a copy, and hides what later runs have stored.
//
// The view of [Open] moves on to the newest record whenever the checkpoints are listed, so that the
// staleness check sees the backups that were committed meanwhile.
//
// The view of [OpenAt] and [OpenRun] is pinned to its run. It looks like a bucket that is no copy, and cannot be
// written. Once the run's objects may have been deleted, the staleness check fails with ErrRunGone.
type View struct {
	segment.Store
	record atomic.Pointer[record]
	pinned bool
}

// hides reports whether an object is not part of what the view shows with a record.
func (v *View) hides(r *record, key string) bool {
	return r.uncommitted(key) || v.pinned && strings.HasPrefix(key, Prefix)
}

// Create implements segment.Store.
func (v *View) Create(ctx context.Context, key string, parts ...[]byte) error {
	if v.pinned {
		return fmt.Errorf("create %s: %s is read-only", key, v.Run())
	}
	return v.Store.Create(ctx, key, parts...)
}

// ReadRange implements segment.Store.
func (v *View) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if v.hides(v.record.Load(), key) {
		return nil, 0, fmt.Errorf("%s is not part of the backup: %w", key, fs.ErrNotExist)
	}
	return v.Store.ReadRange(ctx, key, offset, length)
}

// List implements segment.Store.
func (v *View) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if prefix == checkpoint.Prefix {
			if err := v.refresh(ctx); err != nil {
				yield("", err)
				return
			}
		}
		if v.pinned && strings.HasPrefix(prefix, Prefix) {
			return
		}
		r := v.record.Load()
		for key, err := range r.listCommitted(ctx, v.Store, prefix, after) {
			hidden := err == nil && v.pinned && strings.HasPrefix(key, Prefix)
			if !hidden && !yield(key, err) {
				return
			}
		}
	}
}

// refresh looks at what later runs have done.
func (v *View) refresh(ctx context.Context) error {
	if v.pinned {
		return v.CheckKept(ctx)
	}
	r, err := newestRecord(ctx, v.Store)
	if err == nil {
		v.record.Store(r)
	}
	return err
}

// listCommitted is store.List without the uncommitted objects. It skips long stretches of those, so
// its requests do not grow with the number of later runs. r may be nil.
func (r *record) listCommitted(ctx context.Context, store segment.Store, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for from, more := after, true; more; {
			more = false
			hidden := 0
			for key, err := range store.List(ctx, prefix, from) {
				if err != nil || !r.uncommitted(key) {
					hidden = 0
					if !yield(key, err) {
						return
					}
					continue
				}
				hidden++
				if hidden < SkipAfter {
					continue
				}
				if end := r.endOfUncommitted(key); end > key {
					from = end
					more = strings.HasPrefix(end, prefix)
					break
				}
			}
		}
	}
}

// endOfUncommitted returns a key up to which no object after an uncommitted one is committed; "" if that is not known.
func (r *record) endOfUncommitted(key string) string {
	if e, from, _, _, err := fragment.ParseIndexKey(key); err == nil {
		if from <= r.Backup.Tails[uint64(e)] {
			return ""
		}
		return indexstore.PartsPrefix(e, 0)
	}
	if e, id, ok := checked.ParsePartKey(key); ok && (r.Backup.sealed(e) || id.To <= r.Backup.Tails[uint64(e)]) {
		return ""
	}
	return path.Dir(key) + "0" // '0' follows '/'
}

// TakeOver ends the bucket's life as a copy, for a recovery. It deletes what an unfinished
// run has stored, because the recovered chains need those keys. A backup that still runs
// can no longer commit, and later ones are refused. store is the bucket below the view. Errors: ErrKeepsHistory.
func (v *View) TakeOver(ctx context.Context, store collect.Store) error {
	if v.pinned {
		return fmt.Errorf("take over the backup copy: %s is read-only", v.Run())
	}
	r, err := newestRecord(ctx, store)
	if err == nil && r.keepsHistory() {
		err = ErrKeepsHistory
	}
	if err == nil && r.isCopy() && r.State == stateCopying {
		if r, err = r.append(ctx, store, stateCopying, r.Backup, nil); err == nil {
			err = deleteWhere(ctx, store, "", func(key string) bool { return r.uncommitted(key) || strings.HasPrefix(key, runsPrefix) })
		}
	}
	if err == nil && r.isCopy() {
		r, err = r.append(ctx, store, stateRecovered, r.Backup, nil)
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
	if e, id, ok := checked.ParsePartKey(key); ok {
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
