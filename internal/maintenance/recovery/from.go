package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// recoverElsewhere ends the refusals of a recovery on a backup's own bucket.
const recoverElsewhere = "wpd cluster recover --from COPY --bucket NEW only reads the backup"

// RecoveredBackup says which run a recovery takes from [Config.From], and what [Recovery.Run] has copied.
type RecoveredBackup struct {
	Run           backup.RunInfo `json:"run"`
	CopiedObjects uint64         `json:"copied_objects"` // excluding those of earlier attempts
	CopiedBytes   uint64         `json:"copied_bytes"`
	// Damaged are the objects of the run that are damaged or missing in the backup; at most 1,000. A recovery succeeds
	// in spite of them.
	Damaged      []backup.Damage `json:"damaged,omitempty"`
	DamagedTotal uint64          `json:"damaged_total"`
	// Replaced is how many of those have lost no known entry, because other objects of the backup make up for them.
	Replaced uint64 `json:"replaced,omitempty"`
	// MetadataLost says that the run's checkpoint is lost, so that the recovery starts from an older one or none.
	MetadataLost bool `json:"metadata_lost,omitempty"`
	// OwnBucket says that the bucket is the one that was backed up. It then gets only what it has lost, from any run,
	// and keeps all that is newer. Run is the backup's last.
	OwnBucket bool `json:"own_bucket,omitempty"`
	// Taken are the keys of the objects that the own bucket gets; at most 1,000.
	Taken      []string `json:"taken,omitempty"`
	TakenTotal uint64   `json:"taken_total,omitempty"`
}

// Backup returns nil unless the recovery has [Config.From].
func (r *Recovery) Backup() *RecoveredBackup {
	if r.repair != nil {
		repaired := r.repaired
		return &repaired
	}
	if r.transfer == nil {
		return nil
	}
	c := &r.copied
	return &RecoveredBackup{
		Run: r.transfer.View().Run(), CopiedObjects: c.CopiedObjects, CopiedBytes: c.CopiedBytes, Damaged: c.Damaged, DamagedTotal: c.DamagedTotal,
		Replaced: r.transfer.Replaced(), MetadataLost: r.runMetadataLost,
	}
}

// movingView lets a recovery look at a run in the backup, and then go on with it in the new bucket.
type movingView struct{ segment.Store }

func (c *Config) fromBackup() bool { return c.From != "" || c.FromStore != nil }

// checkFrom refuses what the configuration alone shows to be wrong. It comes before the buckets are
// opened, because opening a file:// bucket makes its directory.
func (c *Config) checkFrom() error {
	from, to := bucketurl.Parse(c.From), bucketurl.Parse(c.Bucket)
	byURLs := c.FromStore == nil && c.Store == nil
	switch {
	case !c.fromBackup() && !c.At.IsZero():
		return fmt.Errorf("%w: a recovery of a chosen run on the backup's own bucket would destroy the other runs; %s", api.ErrInvalid, recoverElsewhere)
	case !c.fromBackup():
		return nil
	case c.Store == nil && to.IsMemory():
		return fmt.Errorf("%w: a recovery into mem:// would be gone at once; want file:///path, s3://, gs:// or azblob://", api.ErrInvalid)
	case byURLs && from.Overlaps(to):
		return backup.ErrTransferOverlap
	}
	return nil
}

// openView opens the buckets, and sets r.view to what the recovery starts from.
func (r *Recovery) openView(ctx context.Context) error {
	c := &r.cfg
	if err := c.checkFrom(); err != nil {
		return err
	}
	from := c.FromStore
	if from == nil && c.From != "" {
		var err error
		if from, err = drivers.Open(ctx, c.From, blobstore.Options{ReadOnly: true, Logger: c.Logger}); err != nil {
			return err
		}
		r.closers = append(r.closers, from.Close)
	}
	var own fragment.ClusterID
	if from != nil {
		r.from = from
		var err error
		if own, err = r.ownBucket(ctx, from); err != nil {
			return err
		}
		if own.IsZero() && (c.Snapshot != nil || len(c.JournalDirs) > 0) {
			return fmt.Errorf("%w: a recovery from a backup into another bucket takes nothing but the backup, so it uses no saved metadata and no journals", api.ErrInvalid)
		}
	}
	conf := *c
	store, closeStore, err := r.buckets.Open(ctx, conf)
	missingDir := errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(c.Bucket, "file:")
	if c.DryRun && from != nil && missingDir { // Run would create it empty
		conf.Bucket = "mem://"
		store, closeStore, err = r.buckets.Open(ctx, conf)
	}
	writeProtected := errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
	if writeProtected && from == nil {
		return fmt.Errorf("%w. If it is a backup: %s", err, recoverElsewhere)
	}
	if err != nil {
		return err
	}
	r.store = store
	r.closers = append(r.closers, closeStore)
	if from == nil {
		return r.openInPlace(ctx)
	}
	if !own.IsZero() {
		return r.openRepair(ctx, from, own)
	}
	r.transfer, err = backup.OpenTransfer(ctx, backup.TransferConfig{
		Copy: from, CopyURL: from.URL(), At: c.At, Target: r.buckets.Checked(store), Progress: c.CopyProgress, Logger: c.Logger,
		Mend: copies.MendTransfer,
	})
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	r.view = r.transfer.View()
	return nil
}

func (r *Recovery) openInPlace(ctx context.Context) (err error) {
	if r.view, err = backup.Open(ctx, r.store); err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	if _, isCopy := r.view.(*backup.View); !isCopy {
		return nil
	}
	hasHistory, err := backup.KeepsHistory(ctx, r.store)
	if hasHistory {
		return fmt.Errorf("recover: %w: %s", backup.ErrKeepsHistory, recoverElsewhere)
	}
	return err
}

// loadRunMetadata offers what is left of the checkpoint of a backup run, if that cannot be read as usual.
func (r *Recovery) loadRunMetadata(ctx context.Context) error {
	v, isCopy := r.view.(*backup.View)
	if !isCopy {
		return nil
	}
	_, err := checkpoint.Read(ctx, v, v.Checkpoint(), nil)
	if errs.Damaged(err) {
		r.backupState, err = v.Metadata(ctx)
	}
	if errors.Is(err, backup.ErrDamaged) {
		r.runMetadataLost = true
		r.cfg.Logger.Warn("the checkpoint of the backup run is lost, so the recovery starts from older metadata or none: "+
			"it finds the run's entries, but deletions, trims and settings since then are lost", "checkpoint", v.Checkpoint().Key())
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the metadata of %s: %w", v.Run(), err)
	}
	return nil
}

// checkNewDir keeps a recovery from a backup off the data directory of another node. Its metadata
// would replace those of the chosen run, and a drill would end the original's node.
func (r *Recovery) checkNewDir() error {
	if r.transfer == nil {
		return nil
	}
	for _, n := range r.Nodes() {
		if !r.transfer.Owns(n.Identity) {
			return fmt.Errorf("%w: data directory %s has the metadata of another bucket; a recovery from a backup needs a new one", api.ErrInvalid, r.cfg.DataDir)
		}
	}
	return nil
}

// takeBucket makes the bucket one that the recovery can begin on.
func (r *Recovery) takeBucket(ctx context.Context) error {
	if r.transfer != nil {
		return r.copyRun(ctx)
	}
	v, isCopy := r.view.(*backup.View)
	if isCopy || r.cfg.Store == nil {
		if err := r.checkWritable(ctx, isCopy); err != nil {
			return err
		}
	}
	if isCopy {
		return v.TakeOver(ctx, r.store)
	}
	return r.runRepair(ctx)
}

// checkWritable fails for a bucket that refuses writes, because the recovery's creates are retried for ever.
func (r *Recovery) checkWritable(ctx context.Context, isCopy bool) error {
	err := r.store.Probe(ctx)
	// The node refuses an unsafe store, unless its operator accepts that.
	if err == nil || errs.Has[*blobstore.ProbeError](err) {
		return nil
	}
	if ctx.Err() != nil {
		return err
	}
	why := "a recovery must write to it"
	if isCopy {
		why = "a recovery on it must write to it; " + recoverElsewhere
	}
	first, _, _ := strings.Cut(err.Error(), "\n") // each request of a probe fails in the same way
	return r.buckets.Unusable(r.store, errors.New(first+". Nothing was changed: "+why))
}

func (r *Recovery) copyRun(ctx context.Context) error {
	copied, err := r.transfer.Run(ctx)
	if err != nil {
		return err
	}
	r.copied = *copied
	if copied.DamagedTotal > 0 {
		r.cfg.Logger.Warn("objects are damaged or missing in the backup", "objects", copied.DamagedTotal, "first", copied.Damaged[0].String())
	}
	r.view = r.transfer.View()
	r.bucket.Store = r.view
	return nil
}

// leaveBackup makes the recovery look for chains in the new bucket, once that has the run and its cluster.json.
func (r *Recovery) leaveBackup(ctx context.Context) error {
	if r.transfer == nil {
		return nil
	}
	return r.resetFinder(ctx)
}
