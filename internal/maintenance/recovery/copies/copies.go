// Package copies finds intact copies of what a bucket has lost: in a backup, and among the objects that a lost one
// has replaced. It serves four tasks:
//
//   - [Open] checks that a backup shares its history with a bucket, and [Backup.Find] searches it.
//   - A [Repair] lists what a bucket is to get from its backup, and copies that. Only it and [Take] write.
//   - [Originals] finds the input of a cleaning whose base is damaged.
//   - A [Reader] reads a damaged chain as a recovery would rebuild it.
package copies

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment"
)

// Entries is the LSNs [From, To) that a log has stored on a chain under one attachment.
type Entries struct {
	Epoch      fragment.Epoch
	Log        fragment.LogID
	Attachment fragment.Attachment
	From, To   fragment.LSN
}

// Lost is what a bucket lacks.
type Lost struct {
	Keys    []string // of the objects that are damaged or missing
	Entries []Entries
}

// Holder is an object that has some of the lost entries intact.
type Holder struct {
	Key string
	Entries
}

// Found is what a backup has of a Lost.
type Found struct {
	// Keys are those of the lost ones whose object is intact in the backup, so that it can be copied back.
	// Checkpoints and metadata records are never among them.
	Keys []string
	// Holders have the lost entries that are intact in any object of the backup, also one of Keys. They follow the order
	// of Lost.Entries, and do not overlap within one of those.
	Holders []Holder
}

// Backup is a backup copy whose objects are known to fit a bucket.
type Backup struct {
	store   segment.Store // with the objects of all runs
	view    *backup.View  // its newest run
	bucket  segment.Store
	cluster fragment.ClusterID
}

// Open checks that store is a backup of the bucket of a cluster. Errors: ErrOtherHistory; those of backup.OpenAt.
func Open(ctx context.Context, store, bucket segment.Store, cluster fragment.ClusterID) (*Backup, error) {
	view, err := backup.OpenNewestKnown(ctx, store)
	if err != nil {
		return nil, err
	}
	b := &Backup{store: store, view: view, bucket: bucket, cluster: cluster}
	if err := b.checkHistory(ctx); err != nil {
		return nil, err
	}
	return b, nil
}

// Run describes the backup's newest run. The search covers the objects of all runs.
func (b *Backup) Run() backup.RunInfo { return b.view.Run() }

// Find reads the lost keys in the backup, the directories of its objects on the chains with lost entries, and the slices
// that have those.
func (b *Backup) Find(ctx context.Context, lost Lost) (found Found, err error) {
	if found.Keys, err = b.intactKeys(ctx, lost.Keys); err == nil {
		found.Holders, err = Holders(ctx, b.store, b.cluster, lost.Entries)
	}
	if err != nil {
		return Found{}, fmt.Errorf("search the backup: %w", err)
	}
	return found, nil
}
