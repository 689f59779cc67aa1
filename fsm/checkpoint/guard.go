package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// GuardEpoch is the epoch under which the guard is stored. No chain has it.
const GuardEpoch fragment.Epoch = 0

// WriteGuard marks a bucket from which objects may be deleted. It must succeed before the
// first deletion. Writing it again succeeds, and replaces a damaged guard. A store that cannot
// delete keeps that until the next collection: it marks the bucket by its key.
//
// A recovery of feature level 1 knows no checkpoints, and would take collected ranges for
// lost. The guard stops it before it changes anything. That recovery reads the indexes of
// each chain that its metadata lack, except the last index, and fails on one in a newer
// format. So the guard is two empty compacted indexes of a chain that no metadata know.
func WriteGuard(ctx context.Context, store Store, cluster fragment.ClusterID) error {
	for from := uint64(1); from <= 2; from++ {
		o := fragment.Encode(
			fragment.Head{Kind: fragment.KindIndex, Epoch: GuardEpoch, N: from + 1, Cluster: cluster},
			&fragment.Directory{Index: &fragment.Index{From: from, To: from + 1, Compacted: true}})
		key := fragment.IndexKey(GuardEpoch, from, from+1, fragment.Checksum(o.Parts...))
		if err := indexstore.CreateOrReplace(ctx, store, key, o.Parts...); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create %s: %w", key, err)
		}
	}
	return nil
}

// Guarded reports whether the bucket has the guard. If not, nothing was collected from it.
func Guarded(ctx context.Context, store Store) (bool, error) {
	return anyKey(ctx, store, fragment.IndexPrefix(GuardEpoch))
}

// MayBeCollected reports whether the bucket has any sign of garbage collection: the guard, a checkpoint or a pack.
func MayBeCollected(ctx context.Context, store Store) (bool, error) {
	for _, prefix := range []string{fragment.IndexPrefix(GuardEpoch), Prefix, PartsPrefix, fragment.PacksPrefix()} {
		if found, err := anyKey(ctx, store, prefix); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

func anyKey(ctx context.Context, store Store, prefix string) (bool, error) {
	for _, err := range store.List(ctx, prefix, "") {
		if err != nil {
			return false, fmt.Errorf("list %s: %w", prefix, err)
		}
		return true, nil
	}
	return false, nil
}
