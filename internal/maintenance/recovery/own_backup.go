package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// A recovery from a backup into the bucket that it is a backup of takes only what that bucket has lost. Until it is
// confirmed, it sees the bucket as it will be with those objects.

// keysNamedMax bounds RecoveredBackup.Taken.
const keysNamedMax = 1000

// ownBucket returns the cluster if the bucket is the one that from is a backup of, and otherwise zero. It only reads,
// so it creates no directory.
func (r *Recovery) ownBucket(ctx context.Context, from *blobstore.Bucket) (id fragment.ClusterID, err error) {
	conf := r.cfg
	conf.DryRun = true
	store, closeStore, err := r.buckets.Open(ctx, conf)
	if errors.Is(err, fs.ErrNotExist) {
		return id, nil
	}
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	if id, err = clusterOfBucket(ctx, store); err != nil || id.IsZero() {
		return id, err
	}
	view, err := backup.OpenNewestKnown(ctx, from)
	if err != nil {
		return id, fmt.Errorf("recover: open the backup %s: %w", from.URL(), err)
	}
	own, err := view.MadeAfterRecords(ctx, store)
	if !own || view.Run().Cluster != id.String() {
		return fragment.ClusterID{}, err
	}
	return id, nil
}

// clusterOfBucket returns zero if nothing in a bucket names a cluster.
func clusterOfBucket(ctx context.Context, store *blobstore.Bucket) (fragment.ClusterID, error) {
	id, err := clusterOfChains(ctx, store)
	if err != nil || !id.IsZero() {
		return id, err
	}
	if id, err = clusterOfMetadata(ctx, store); errs.Has[*fragment.VersionError](err) {
		return fragment.ClusterID{}, nil
	}
	return id, err
}

// openRepair makes r.view the bucket with the records that it has lost, and offers the backup's metadata.
func (r *Recovery) openRepair(ctx context.Context, from *blobstore.Bucket, id fragment.ClusterID) error {
	if !r.cfg.At.IsZero() {
		return fmt.Errorf("%w: this is the cluster's own bucket, which gets what it has lost from any run and does not go back in time; "+
			"to go back to a run, recover into an empty bucket or prefix", api.ErrInvalid)
	}
	b, err := copies.Open(ctx, from, r.store, id)
	if errors.Is(err, copies.ErrOtherHistory) {
		return fmt.Errorf("recover: %w; to use it, recover into an empty bucket or prefix", err)
	}
	if err == nil {
		r.backupState, err = b.Metadata(ctx)
	}
	if err == nil {
		r.repair, err = b.NewRepair(ctx)
	}
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	r.view = r.repair
	r.repaired = RecoveredBackup{Run: b.Run(), OwnBucket: true}
	return nil
}

// planRepair finds what the chains of the chosen metadata need of the backup.
func (r *Recovery) planRepair(ctx context.Context) error {
	if r.repair == nil {
		return nil
	}
	err := r.repair.AddChains(ctx, r.State(), func(objects uint64) {
		if r.cfg.Progress != nil {
			r.cfg.Progress(offline.Progress{Objects: objects, Of: objects})
		}
	})
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	keys := r.repair.Keys()
	r.repaired.Taken = keys[:min(len(keys), keysNamedMax)]
	r.repaired.TakenTotal = uint64(len(keys))
	return nil
}

// runRepair copies the lost objects back.
func (r *Recovery) runRepair(ctx context.Context) error {
	if r.repair == nil {
		return nil
	}
	copied, err := r.repair.Run(ctx, r.store, r.cfg.CopyProgress)
	if err != nil {
		return fmt.Errorf("copy the lost objects from the backup: %w", err)
	}
	r.repaired.CopiedObjects = copied.Objects
	r.repaired.CopiedBytes = copied.Bytes
	return nil
}
