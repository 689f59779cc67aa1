package node

import (
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/storage/journal/bucketjournal"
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
	//		CopyProgress func(BackupProgress)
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
	// Recovery restores a cluster's metadata offline: see [OpenRecovery].
	//
	// Its definition:
	//
	//	type Recovery struct {
	//		*cluster.Recovery
	//	}
	//
	//	// Backup returns nil unless the recovery has [Config.From].
	//	func (r *Recovery) Backup() *RecoveredBackup
	//
	//	// Close unlocks the data directory.
	//	func (r *Recovery) Close() error
	//
	//	// Look scans what the bucket holds beyond the metadata, and reports what Run would do. It changes
	//	// nothing.
	//	func (r *Recovery) Look(ctx context.Context) (*cluster.RecoveryReport, error)
	//
	//	// Run starts the cluster's next incarnation. Call it after Look. Once Run has begun, the cluster
	//	// cannot return to an earlier incarnation. Run seals all unsealed chains, adds what the bucket
	//	// holds to the metadata, and leaves a data directory on which a node can start as the only member.
	//	// It may be interrupted at any point; then run a new Recovery, on the same data directory or
	//	// another one. Entries that the bucket lacks are not an error: the report lists them under Lost.
	//	// For those in journals, see [JournalLossError].
	//	func (r *Recovery) Run(ctx context.Context) (*cluster.RecoveryReport, error)
	//
	//	// State returns the metadata that the recovery starts from. After Look, their chains have the compactions that
	//	// have replaced collected objects. The caller must not change them.
	//	func (r *Recovery) State() *fsm.State
	//
	//	// Running returns the nodes that answer at an address that the metadata or the bucket record, or
	//	// that have locked their data directory on this machine. After Look it also finds those that write
	//	// to the bucket. It misses an idle node on another machine that cannot be reached, and finds none
	//	// unless the configuration has Alive.
	//	func (r *Recovery) Running(ctx context.Context) ([]RunningNode, error)
	Recovery = recovery.Recovery
	// RecoveredBackup says which run a recovery takes from RecoverConfig.From, and what Recovery.Run has copied.
	//
	// Its definition:
	//
	//	type RecoveredBackup struct {
	//		Run           offline.BackupRun `json:"run"`
	//		CopiedObjects uint64            `json:"copied_objects"` // excluding those of earlier attempts
	//		CopiedBytes   uint64            `json:"copied_bytes"`
	//		// Damaged are the objects of the run that are damaged or missing in the backup; at most 1,000. A recovery succeeds
	//		// in spite of them.
	//		Damaged      []BackupDamage `json:"damaged,omitempty"`
	//		DamagedTotal uint64         `json:"damaged_total"`
	//		// Replaced is how many of those have lost no known entry, because other objects of the backup make up for them.
	//		Replaced uint64 `json:"replaced,omitempty"`
	//		// MetadataLost says that the run's checkpoint is lost, so that the recovery starts from an older one or none.
	//		MetadataLost bool `json:"metadata_lost,omitempty"`
	//		// OwnBucket says that the bucket is the one that was backed up. It then gets only what it has lost, from any run,
	//		// and keeps all that is newer. Run is the backup's last.
	//		OwnBucket bool `json:"own_bucket,omitempty"`
	//		// Taken are the keys of the objects that the own bucket gets; at most 1,000.
	//		Taken      []string `json:"taken,omitempty"`
	//		TakenTotal uint64   `json:"taken_total,omitempty"`
	//	}
	RecoveredBackup = recovery.RecoveredBackup
	// RunningNode is a node that is still running although its cluster is about to be recovered.
	//
	// Its definition:
	//
	//	type RunningNode struct {
	//		// Description names the node, and gives the evidence that it is running.
	//		Description string
	//		// Addr is the gRPC address at which it responds. It is empty if the node was found in another way.
	//		Addr string
	//	}
	RunningNode = recovery.RunningNode
	// AliveError reports that nodes are still running that a recovery would remove from the cluster.
	//
	// Its definition:
	//
	//	type AliveError struct {
	//		Nodes []string // the name and address of each node, or other evidence that it is running
	//	}
	//
	//	func (e *AliveError) Error() string
	AliveError = recovery.AliveError
	// JournalLossError means that a recovery would lose entries that were acknowledged from journals,
	// because too few of the journals are available. Nothing was changed in the bucket.
	//
	// Its definition:
	//
	//	type JournalLossError struct {
	//		Chains []string // for each chain, what is missing
	//		// InBuckets says that the journals of such a chain are buckets.
	//		InBuckets bool
	//	}
	//
	//	func (e *JournalLossError) Error() string
	JournalLossError = recovery.JournalLossError
)

// OpenRecovery locks a data directory, and reads the metadata to recover the cluster from, in
// preparation for Look and Run. The caller must call Close. Errors: *AliveError; those of package
// cluster about the data directory, the bucket and the snapshot; *BucketError; api.ErrInvalid for a
// refused bucket, such as a backup that keeps a history.
func OpenRecovery(ctx context.Context, c RecoverConfig) (*Recovery, error) {
	return openRecovery(ctx, c, false)
}

func openRecovery(ctx context.Context, c RecoverConfig, convert bool) (*Recovery, error) {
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
