package copies

import (
	"context"
	"errors"
	"io/fs"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
)

// objectsAtOnce bounds the whole objects that are in memory.
const objectsAtOnce = 8

// read returns nil for an object that is missing.
func read(ctx context.Context, store segment.Store, key string) ([]byte, error) {
	data, _, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.Object("read", key, err)
	}
	return data, nil
}

// readIntact returns nil for an object that is damaged, misplaced or missing. Errors: *fragment.VersionError; the store's.
func readIntact(ctx context.Context, store segment.Store, cluster fragment.ClusterID, key string) ([]byte, error) {
	o, err := checked.Read(ctx, store, checked.Parse(cluster, key), checked.Whole)
	if errs.Damaged(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return o.Data, nil
}

// isRecord reports whether a key is that of a JSON object which a backup copies.
func isRecord(key string) bool { return checked.Parse(fragment.ClusterID{}, key).Class.IsRecord() }

// intactKeys returns the keys whose objects are intact in the backup.
func (b *Backup) intactKeys(ctx context.Context, keys []string) ([]string, error) {
	intact, _, err := splitIntact(ctx, b.store, b.cluster, keys)
	return intact, err
}

// splitIntact reads objects, and returns the keys of the intact ones and of the others, each in the given order.
func splitIntact(ctx context.Context, store segment.Store, cluster fragment.ClusterID, keys []string) (intact, lost []string, _ error) {
	whole := make([]bool, len(keys))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectsAtOnce)
	for i, key := range keys {
		g.Go(func() error {
			data, err := readIntact(ctx, store, cluster, key)
			whole[i] = data != nil
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		if whole[i] {
			intact = append(intact, key)
		} else {
			lost = append(lost, key)
		}
	}
	return intact, lost, nil
}
