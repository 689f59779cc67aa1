package node

import (
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

type (
	// RecoverConfig configures the recovery of a cluster that has lost its metadata or its quorum.
	//
	// Its definition:
	//
	//	type RecoverConfig struct {
	//		// Bucket is the cluster's URL. Required.
	//		Bucket string
	//		// From is the URL of a backup, which is only read. Run copies one of its runs into Bucket, and recovers the
	//		// cluster there. Bucket must then be empty, or hold what an interrupted recovery from that backup has left.
	//		// DataDir must be new, and Snapshot and JournalDirs empty. See [Recovery.Backup].
	//		//
	//		// If Bucket is the one that was backed up, Run copies only what that has lost. It keeps all that is newer than
	//		// the backup, and is otherwise a recovery without From. At must then be zero.
	//		From string
	//		// FromStore is used in place of From; the caller closes it.
	//		FromStore *blobstore.Bucket
	//		// At chooses the newest run of From at or before this time. Zero: the last run.
	//		At time.Time
	//		// CopyProgress is called after every object that is copied from the backup, never concurrently. It may be nil.
	//		CopyProgress func(backup.Progress)
	//		// DataDir is the data directory of the recovered node: either an existing one of the cluster,
	//		// whose metadata are used, or a new one. Required, unless Stateless is set.
	//		DataDir string
	//		// Stateless makes the recovered node stateless. DataDir is then optional, and only a source of
	//		// metadata. All logs get bucket durability, unless the deployment
	//		// has used journal buckets, or is given some.
	//		Stateless bool
	//		// Name is the node's name. It defaults to the name stored in the data directory, or to "n1" for a
	//		// new directory.
	//		Name string
	//		// Snapshot is saved metadata (from wpd cluster snapshot save) to use in place of the metadata in
	//		// the data directory. If it is nil, the data directory's metadata are used; with a new data
	//		// directory, they are rebuilt from the bucket alone. In either case the bucket's newest checkpoint
	//		// is used instead, unless those metadata continue from it.
	//		Snapshot io.Reader
	//		// Alive reports whether a node of the cluster responds at a gRPC address. If it is nil, the
	//		// recovery does not look for running nodes. See [Recovery.Running].
	//		Alive func(ctx context.Context, cluster, addr string) bool
	//		// AliveConcurrent lets Alive be called for several addresses at once.
	//		AliveConcurrent bool
	//		// Force continues even if nodes are running. Those nodes stop, and must rejoin as new nodes.
	//		Force bool
	//		// JournalDirs are journal directories of the cluster's stopped nodes, in addition to the one in
	//		// DataDir. A chain that acknowledged from journals needs those of two of its three nodes. The
	//		// journals of a running node do not count, even with Force.
	//		JournalDirs []string
	//		// JournalBuckets are the URLs of the deployment's journal buckets, as in the node's settings. A chain that
	//		// acknowledged from buckets needs two of its three, or one of its one or two. They count even while its node runs.
	//		// Those of another bucket are refused, so a recovery of a copy or a backup takes only new ones.
	//		JournalBuckets []string
	//		// JournalStores are used like JournalBuckets; the caller closes them.
	//		JournalStores []*blobstore.Bucket
	//		// AcceptJournalLoss continues with too few journals, and gives up the entries that only the
	//		// missing journals held. Without it, Run returns a *JournalLossError.
	//		AcceptJournalLoss bool
	//		// PauseRetention pauses retention and cleaning even if no entry has expired yet.
	//		// See wpd.Client.ResumeRetention.
	//		PauseRetention bool
	//		// Keys let the recovery read the cleaned parts of encrypted logs, if the metadata lack those. Without them, the
	//		// report lists the logs that may hold such a part. May be nil.
	//		Keys keys.Store
	//		// Store is used in place of Bucket, for example from [blobstore.FromGoCloud];
	//		// the caller closes it.
	//		Store *blobstore.Bucket
	//		// Progress is called periodically. It may be nil.
	//		Progress func(offline.Progress)
	//		Logger   *slog.Logger // nil: silent
	//		// DryRun makes the recovery read-only: it neither changes nor creates DataDir or Bucket, and Run fails.
	//		DryRun bool
	//	}
	RecoverConfig = recovery.Config
)

// OpenRecovery locks a data directory, and reads the metadata to recover the cluster from, in
// preparation for Look and Run. The caller must call Close. Errors: *AliveError; those of package
// cluster about the data directory, the bucket and the snapshot; *BucketError; api.ErrInvalid for a
// refused bucket, such as a backup that keeps a history.
func OpenRecovery(ctx context.Context, c RecoverConfig) (*recovery.Recovery, error) {
	return openRecovery(ctx, c, false)
}

func openRecovery(ctx context.Context, c RecoverConfig, convert bool) (*recovery.Recovery, error) {
	if c.Logger == nil {
		c.Logger = noLogger
	}
	return recovery.Open(ctx, c, recoveryBuckets{}, convert)
}

// recoveryBuckets implements recovery.Buckets.
type recoveryBuckets struct{}

func (recoveryBuckets) Open(ctx context.Context, c RecoverConfig) (*blobstore.Bucket, func() error, error) {
	conf := Config{Bucket: c.Bucket, Store: c.Store, Logger: c.Logger, ReadOnly: c.DryRun}
	return conf.openStore(ctx)
}

func (recoveryBuckets) JournalPlaces(c RecoverConfig) ([]bucketjournal.Place, error) {
	conf := Config{Bucket: c.Bucket, JournalBuckets: c.JournalBuckets, JournalStores: c.JournalStores, Logger: c.Logger, ReadOnly: c.DryRun}
	return conf.journalPlaces(), conf.validateJournalBuckets()
}

func (recoveryBuckets) Checked(b *blobstore.Bucket) backup.Target { return checkedBucket{b} }

func (recoveryBuckets) Unusable(b *blobstore.Bucket, err error) error {
	return &BucketError{URL: b.URL(), Err: err}
}

func (recoveryBuckets) RefuseCopy(b *blobstore.Bucket) error {
	return &BucketError{URL: b.URL(), Err: ErrBackupCopy}
}
