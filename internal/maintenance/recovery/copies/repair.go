package copies

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
)

// Repair is the objects that a bucket is to get from its backup. It holds their keys, and no content.
//
// As a store, it is the bucket as it will be with them.
type Repair struct {
	backup   *Backup
	progress func(objects uint64) // may be nil
	checked  uint64

	// planned links the objects that are not copied yet over the bucket.
	planned *overlay.Store
}

func newRepair(b *Backup) *Repair {
	return &Repair{backup: b, planned: overlay.New(b.bucket, overlay.Options{KeepBelow: true})}
}

// NewRepair returns a repair with the JSON objects that the bucket has lost, such as cluster.json. A recovery
// needs those to find the metadata for AddChains.
func (b *Backup) NewRepair(ctx context.Context) (*Repair, error) {
	r := newRepair(b)
	records := []string{fragment.ClusterKey}
	for _, prefix := range []string{fragment.NodesPrefix(), fragment.IncarnationsPrefix(), keys.InUsePrefix} {
		listed, err := list(ctx, b.store, prefix, "")
		if err != nil {
			return nil, err
		}
		records = append(records, slices.DeleteFunc(listed, func(key string) bool { return !isRecord(key) })...)
	}
	_, err := r.takeLost(ctx, records)
	return r, err
}

// Metadata returns those of the backup's newest run; nil if they are damaged.
func (b *Backup) Metadata(ctx context.Context) (*fsm.State, error) {
	s, err := b.view.Metadata(ctx)
	if errs.Damaged(err) {
		return nil, nil
	}
	return s, err
}

// takeLost takes those of some objects that are intact only in the backup. It returns those that are intact in neither.
func (r *Repair) takeLost(ctx context.Context, keys []string) (left []string, _ error) {
	b := r.backup
	_, lost, err := splitIntact(ctx, r, b.cluster, keys)
	if err != nil {
		return nil, err
	}
	r.checked += uint64(len(keys))
	if r.progress != nil {
		r.progress(r.checked)
	}
	intact, left, err := splitIntact(ctx, b.store, b.cluster, lost)
	if err != nil {
		return nil, fmt.Errorf("search the backup: %w", err)
	}
	r.take(intact...)
	return left, nil
}

func (r *Repair) take(keys ...string) {
	for _, key := range keys {
		r.planned.Link(key, r.backup.store)
	}
}

// Keys returns those of the objects that are not copied yet, in order.
func (r *Repair) Keys() []string { return r.planned.OwnKeys("", "") }

// Run copies the objects into the bucket, in place of damaged ones, and reads them back. The backup keeps them, so
// another repair completes an interrupted one. progress may be nil; its calls do not overlap.
func (r *Repair) Run(ctx context.Context, bucket collect.Store, progress func(backup.Progress)) (backup.Progress, error) {
	var copied backup.Progress
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for _, key := range r.Keys() {
		g.Go(func() error {
			size, err := r.backup.copyTo(ctx, bucket, key)
			if err != nil {
				return err
			}
			if err := r.planned.Delete(ctx, key); err != nil { // reads go to the bucket from now on
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			copied.Objects++
			copied.Bytes += uint64(size)
			if progress != nil {
				progress(copied)
			}
			return nil
		})
	}
	err := g.Wait()
	return copied, err
}

// Take copies objects of a backup into a bucket, as a Repair does. A damaged one is left out if its key is taken.
func Take(ctx context.Context, from segment.Store, bucket collect.Store, cluster fragment.ClusterID, keys []string) error {
	b := &Backup{store: from, cluster: cluster}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for _, key := range keys {
		g.Go(func() error {
			if _, err := b.copyTo(ctx, bucket, key); !errors.Is(err, fs.ErrExist) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

// copyTo copies an object into a bucket, and reads it back. An intact object replaces the one that is there. A damaged
// one may still have intact slices, and needs a free key: otherwise the error is fs.ErrExist.
func (b *Backup) copyTo(ctx context.Context, bucket collect.Store, key string) (size int, _ error) {
	data, intact, err := b.readObject(ctx, key)
	if err != nil {
		return 0, fmt.Errorf("read the backup: %w", err)
	}
	if data == nil {
		return 0, fmt.Errorf("%s has left the backup since it was found there", key)
	}
	if intact {
		if err := bucket.Delete(ctx, key); err != nil {
			return 0, errs.Object("delete the damaged", key, err)
		}
	} else if err := checkNoOther(ctx, bucket, key, data); err != nil {
		return 0, err
	}
	if err := bucket.Create(ctx, key, data); err != nil {
		return 0, errs.Object("create", key, err)
	}
	back, err := read(ctx, bucket, key)
	if err == nil && !slices.Equal(back, data) {
		err = errors.New("it has other bytes than were stored")
	}
	if err != nil {
		return 0, errs.Object("read back", key, err)
	}
	return len(data), nil
}

// readObject returns an object even if it is damaged, and nil if it is missing.
func (b *Backup) readObject(ctx context.Context, key string) (data []byte, intact bool, err error) {
	data, err = readIntact(ctx, b.store, b.cluster, key)
	if err != nil || data != nil {
		return data, true, err
	}
	data, err = read(ctx, b.store, key)
	return data, false, err
}

// checkNoOther returns fs.ErrExist if a key has other bytes than data. A create does not notice that for two copies of
// one object, because it compares only both ends.
func checkNoOther(ctx context.Context, bucket segment.Store, key string, data []byte) error {
	there, err := read(ctx, bucket, key)
	if there != nil && !slices.Equal(there, data) {
		return errs.Object("create", key, fs.ErrExist)
	}
	return err
}

// Create implements segment.Store. It writes to the bucket.
func (r *Repair) Create(ctx context.Context, key string, parts ...[]byte) error {
	return r.backup.bucket.Create(ctx, key, parts...)
}

// ReadRange implements segment.Store.
func (r *Repair) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return r.planned.ReadRange(ctx, key, offset, length)
}

// List implements segment.Store.
func (r *Repair) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return r.planned.List(ctx, prefix, after)
}

func list(ctx context.Context, store segment.Store, prefix, after string) (keys []string, _ error) {
	for key, err := range store.List(ctx, prefix, after) {
		if err != nil {
			return nil, errs.Object("list", prefix, err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}
