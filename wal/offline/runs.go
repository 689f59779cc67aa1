package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
)

// ReadBackupHistory lists the runs of a backup copy. It reads one small object for each. Errors: backup.ErrNotCopy; the store's.
func ReadBackupHistory(ctx context.Context, store segment.Store) (*backup.History, error) {
	h, err := backup.ReadHistory(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("list the runs of the backup: %w", err)
	}
	return h, nil
}

// BackupRun returns the run that b shows; false if the bucket is no backup copy.
func (b *Bucket) BackupRun() (backup.RunInfo, bool) {
	if b.run == nil {
		return backup.RunInfo{}, false
	}
	return *b.run, true
}

// view returns the run of a backup copy that the options choose, and any other bucket as it is.
func (o Options) view(ctx context.Context, store segment.Store) (segment.Store, error) {
	if o.At.IsZero() {
		return backup.Open(ctx, store)
	}
	v, err := backup.OpenAt(ctx, store, o.At)
	if err != nil {
		return nil, err
	}
	return v, nil
}

// noteRun sets b.run to what the store shows now.
func (b *Bucket) noteRun() {
	if v, isCopy := b.store.(*backup.View); isCopy {
		run := v.Run()
		b.run = &run
	}
}

// loadRunMetadata is for a backup copy whose newest readable checkpoint is not that of the run. It takes the run's
// metadata from the parts. If those are lost too, Checkpoint.Damage says what follows from that.
func (b *Bucket) loadRunMetadata(ctx context.Context) error {
	v, isCopy := b.store.(*backup.View)
	if !isCopy || b.meta.state != nil && b.meta.id.Compare(v.Checkpoint()) >= 0 {
		return nil
	}
	s, err := v.Metadata(ctx)
	if err == nil {
		err = b.useCheckpoint(s, nil)
	}
	if errs.Damaged(err) {
		b.checkpoint.Damage = fmt.Errorf("the metadata of %s are lost, so deleted logs and trimmed entries may be shown: %w", v.Run(), err)
		return nil
	}
	return err
}
