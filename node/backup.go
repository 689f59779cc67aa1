package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/backup/emptytarget"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrBackupNotOneMoment means that a backup was committed with every acknowledged entry, but may not be point-in-time
// consistent. See backup.Report.OneMoment.
var ErrBackupNotOneMoment = errors.New("the backup is committed, but is not of one moment, so it may hold a consumer's commit without the results before it")

// BackupSource is a node of the cluster to back up: a *Node, or an *Admin of package
// rpc/client for one that is reached by gRPC.
type BackupSource interface {
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
	SaveMoment(ctx context.Context, w io.Writer) (*adminv1.Moment, error)
	PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error)
	RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error
}

// PauseCommits implements the call of the same name in wpd.log.v1.TransactionService. It is used by
// Backup.
func (n *Node) PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error) {
	return n.txns.PauseCommits(ctx, id, resume)
}

// BackupConfig configures a backup.
type BackupConfig struct {
	// To is the URL of the copy: an empty bucket or prefix, or an earlier backup. Required.
	To string
	// From is the URL at which this process reaches the cluster's bucket. The default is the node's
	// bucket URL.
	From string
	// ToStore is used in place of To, for example from [blobstore.FromGoCloud]; the caller closes it.
	ToStore *blobstore.Bucket
	// Recheck makes the run read all that the copy's runs need, and copy again what is damaged or missing. One run a
	// week looks for missing objects anyway; other runs check only what has changed.
	Recheck bool
	// Keep is how long the copy keeps each run, at least a second. The copy remembers the
	// period, and 0 leaves it unchanged. A shorter period deletes the older runs, and so does [BackupKeepNone].
	// With 0, a new copy takes the period that was chosen for the target's earlier copy. Without one it keeps a week,
	// and drops its oldest runs if that makes room in a full target.
	// Package wal/offline lists and opens the runs.
	Keep time.Duration
	// Approve is called before the run changes anything if Keep shortens or ends the copy's period. If
	// it returns an error, the run stops. It may be nil.
	Approve func(backup.Plan) error
	// Progress is called after every object, never concurrently. It may be nil.
	Progress func(backup.Progress)
	Logger   *slog.Logger // nil: silent
}

// Backup makes a consistent, incremental, verified copy of a running cluster in another bucket. The
// copy holds every entry that was acknowledged before the call; [OpenRecovery] opens it. The copy also
// holds every write that was acknowledged before any write in the copy began. The calling process does the
// copying, with its own credentials. The node supplies only the metadata.
//
// The report is not nil if the backup was committed, which is possible even if an error is returned. Errors:
// *backup.DamageError; *api.IncompleteError; [ErrBackupNotOneMoment];
// backup.ErrDamaged if the copy has lost earlier runs;
// syscall.ENOSPC or syscall.EDQUOT if the target stays full after the run has deleted what may go;
// api.ErrInvalid for a bucket that is refused, such as a target whose volume is not mounted;
// *api.LevelError if a node of an earlier release is at feature level 1; *BucketError; those of the node.
func Backup(ctx context.Context, from BackupSource, c BackupConfig) (_ *backup.Report, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("back up: %w", err)
		}
	}()
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	source := Config{Bucket: c.From, Logger: c.Logger}
	if n, embedded := from.(*Node); embedded && c.From == "" {
		source.Bucket, source.Store = n.store.URL(), n.store.Background()
	} else if c.From == "" {
		status, err := from.Status(ctx)
		if err != nil {
			return nil, err
		}
		source.Bucket = status.GetBucket()
	}
	if err := c.checkURLs(source); err != nil {
		return nil, err
	}
	if err := c.checkNewDirectory(ctx, from); err != nil {
		return nil, err
	}
	if source.Store == nil { // it is only read, and may be write-protected
		if source.Store, err = drivers.Open(ctx, source.Bucket, blobstore.Options{ReadOnly: true, Logger: c.Logger}); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, source.Store.Close()) }()
	}
	sourceStore, closeSource, err := source.openStore(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeSource()) }()
	target := Config{Bucket: c.To, Store: c.ToStore, Logger: c.Logger}
	targetStore, closeTarget, err := target.openStore(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeTarget()) }()
	run := backup.Config{Source: sourceStore, Target: checkedBucket{targetStore}, Progress: c.Progress, Logger: c.Logger, Recheck: c.Recheck}
	run.URL = shownTarget(targetStore.URL())
	run.SourceURL = sourceStore.URL()
	if dir := bucketurl.Dir(targetStore.URL()); dir != "" {
		run.Free = func() (uint64, error) { return localdisk.Free(filepath.FromSlash(dir)) }
	}
	run.CountIntact = copies.CountIntact
	run.Keep = c.Keep
	run.Approve = c.Approve
	run.DefaultKeep = backup.KeepDefault
	empty := emptytarget.Run{URL: run.URL, Keep: c.Keep, Logger: c.Logger}
	run.AdmitEmpty = func(ctx context.Context, s *fsm.State) (time.Duration, error) { return empty.WithState(s).Admit(ctx) }
	run.AdmitOlder = func(s *fsm.State) error { return empty.WithState(s).CheckVolume() }
	run.Pause = from.PauseCommits
	run.Moment = func(ctx context.Context, w io.Writer) (backup.Moment, error) {
		saved, err := from.SaveMoment(ctx, w)
		return backup.Moment{LastFragments: saved.GetLastFragments(), Failure: saved.GetFailure(), Temporary: saved.GetTemporary()}, err
	}
	if n, embedded := from.(*Node); embedded {
		run.Freeze = sharedMetadata(n)
	}
	report, err := backup.Run(ctx, run)
	recordGoodBackup(ctx, from, report, targetStore.URL(), c.Logger)
	if report != nil && !report.OneMoment {
		err = errors.Join(err, fmt.Errorf("%w: %s", ErrBackupNotOneMoment, report.OneMomentFailure))
	}
	return report, err
}

// checkNewDirectory refuses a missing directory on an unmounted volume, before it is made under the mount point.
func (c BackupConfig) checkNewDirectory(ctx context.Context, from BackupSource) error {
	if c.ToStore != nil || !isAbsentDirectory(c.To) {
		return nil
	}
	status, err := from.Status(ctx)
	if err != nil {
		return err
	}
	silent := slog.New(slog.DiscardHandler) // the run gives the warnings
	_, err = emptytarget.Run{URL: shownTarget(c.To), Logger: silent}.WithStatus(status).Admit(ctx)
	return err
}

// checkURLs refuses what the URLs alone show to be wrong. It comes before the buckets are
// opened, because opening a file:// bucket makes its directory.
func (c BackupConfig) checkURLs(source Config) error {
	from, to := bucketurl.Parse(source.Bucket), bucketurl.Parse(c.To)
	if u, err := url.Parse(source.Bucket); err == nil && u.Scheme == "file" && source.Store == nil {
		if _, err := os.Stat(filepath.FromSlash(u.Path)); err != nil {
			return &BucketError{URL: blobstore.Redact(source.Bucket), Err: err}
		}
	}
	switch {
	case c.ToStore != nil:
	case c.To == "":
		return fmt.Errorf("%w: no URL to back up to", api.ErrInvalid)
	case to.IsMemory():
		return fmt.Errorf("%w: a backup into mem:// would be gone at once; want file:///path, s3://, gs:// or azblob://", api.ErrInvalid)
	case from.Overlaps(to):
		return backup.ErrOverlap
	}
	return nil
}

// refuseCopy keeps a node off a backup. A data directory knows of later entries than a copy
// holds, and the node would give their LSNs out again.
func refuseCopy(ctx context.Context, b *blobstore.Bucket) error {
	isCopy, err := backup.NeedsRecovery(ctx, b)
	if isCopy {
		err = ErrBackupCopy
	}
	if err != nil {
		return &BucketError{URL: b.URL(), Err: err}
	}
	return nil
}
