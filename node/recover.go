package node

import (
	"context"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
)

type (
	// RecoverConfig says what a cluster goes on with that has lost its metadata, or
	// the majority that decides on them.
	//
	// Its definition:
	//
	//	type RecoverConfig struct {
	//		// Bucket is the cluster's URL. Required.
	//		Bucket string
	//		// From is the URL of a backup, which is only read. Run copies one of its runs into Bucket, and recovers the
	//		// cluster there. Bucket must then be empty, or hold what an interrupted recovery from that backup has left.
	//		// DataDir must be new, and Snapshot and JournalDirs empty. See [Recovery.Backup].
	//		From string
	//		// FromStore is used in place of From; the caller closes it.
	//		FromStore *blobstore.Bucket
	//		// At chooses the newest run of From at or before this time. Zero: the last run.
	//		At time.Time
	//		// CopyProgress is called after every object that is copied from the backup, never from two goroutines. May be nil.
	//		CopyProgress func(BackupProgress)
	//		// DataDir is that of the node which goes on: one of the cluster's, whose
	//		// metadata are taken, or a new one. Required, unless Stateless is set.
	//		DataDir string
	//		// Stateless makes the node which goes on a stateless one. DataDir is then optional, and
	//		// only a source of metadata. The feature level rises to 6, and all logs get durability bucket.
	//		Stateless bool
	//		// Name is the node's; default that of the data directory, and "n1" for a
	//		// new one.
	//		Name string
	//		// Snapshot is metadata that were saved (wpd cluster snapshot save), to be
	//		// taken in place of those of the data directory. nil: those, and with a new
	//		// data directory, what the bucket alone tells. The bucket's newest checkpoint
	//		// replaces either, unless they continue it.
	//		Snapshot io.Reader
	//		// Alive tells whether a node of the cluster answers at a gRPC address. nil: the
	//		// recovery does not look for nodes that run. See [Recovery.Running].
	//		Alive func(ctx context.Context, cluster, addr string) bool
	//		// AliveConcurrent lets Alive be called for several addresses at once.
	//		AliveConcurrent bool
	//		// Force goes on although nodes run. They stop, and must join as new nodes.
	//		Force bool
	//		// JournalDirs are journal directories of the cluster's stopped nodes, beside the one in
	//		// DataDir. A chain that acknowledged from journals needs those of two of its three nodes.
	//		// The journals of a node that runs do not count, even with Force.
	//		JournalDirs []string
	//		// AcceptJournalLoss goes on with too few journals, and gives up what they alone held.
	//		// Without it, Run returns a *JournalLossError.
	//		AcceptJournalLoss bool
	//		// PauseRetention pauses retention and cleaning even if no entry has expired yet.
	//		// See wpd.Client.ResumeRetention.
	//		PauseRetention bool
	//		// Store is used in place of Bucket, for example from [blobstore.FromGoCloud];
	//		// the caller closes it.
	//		Store *blobstore.Bucket
	//		// Progress is called now and then. May be nil.
	//		Progress func(offline.Progress)
	//		Logger   *slog.Logger // nil: silent
	//		// DryRun is for a recovery that only looks. It changes neither DataDir nor Bucket, and creates neither. Run then fails.
	//		DryRun bool
	//	}
	RecoverConfig = recovery.Config
	// Recovery brings a cluster's metadata back, offline: see [OpenRecovery].
	//
	// Its definition:
	//
	//	type Recovery struct {
	//		*cluster.Recovery
	//	}
	//
	//	// Backup returns nil unless the recovery is from a backup into another bucket.
	//	func (r *Recovery) Backup() *RecoveredBackup
	//
	//	// Close gives the data directory free.
	//	func (r *Recovery) Close() error
	//
	//	// Look finds out what the bucket holds beyond the metadata, and tells what Run
	//	// would do. It changes nothing.
	//	func (r *Recovery) Look(ctx context.Context) (*cluster.RecoveryReport, error)
	//
	//	// Run makes the next incarnation, after Look: from its first step on there is no
	//	// way back to an earlier one. It seals all chains that are not sealed, takes in
	//	// what the bucket holds, and leaves a data directory that a node starts on, as
	//	// the only member. It may be interrupted anywhere, and another Recovery on the same
	//	// data directory, or on another, be run then. Entries that the bucket lacks are no
	//	// error: the report lists them under Lost. For those in journals, see [JournalLossError].
	//	func (r *Recovery) Run(ctx context.Context) (*cluster.RecoveryReport, error)
	//
	//	// Running returns the nodes that answer at an address that the metadata or the bucket record,
	//	// or hold their data directory on this machine. After Look it also finds those that write to
	//	// the bucket. It misses an idle node on another machine that cannot be reached, and finds
	//	// none unless the configuration has Alive.
	//	func (r *Recovery) Running(ctx context.Context) ([]RunningNode, error)
	Recovery = recovery.Recovery
	// RecoveredBackup says which run a recovery takes from RecoverConfig.From, and what Recovery.Run has copied.
	//
	// Its definition:
	//
	//	type RecoveredBackup struct {
	//		Run           offline.BackupRun `json:"run"`
	//		CopiedObjects uint64            `json:"copied_objects"` // without those of earlier attempts
	//		CopiedBytes   uint64            `json:"copied_bytes"`
	//		// Damaged are the objects of the run that are damaged or missing in the backup; at most 1,000. A recovery succeeds
	//		// in spite of them.
	//		Damaged      []BackupDamage `json:"damaged,omitempty"`
	//		DamagedTotal uint64         `json:"damaged_total"`
	//	}
	RecoveredBackup = recovery.RecoveredBackup
	// RunningNode is a node that runs although its cluster is about to be recovered.
	//
	// Its definition:
	//
	//	type RunningNode struct {
	//		// Description names the node, and what shows that it runs.
	//		Description string
	//		// Addr is the gRPC address at which it answers; empty: it was found in another way.
	//		Addr string
	//	}
	RunningNode = recovery.RunningNode
	// AliveError: nodes of the cluster run that a recovery would put out of it.
	//
	// Its definition:
	//
	//	type AliveError struct {
	//		Nodes []string // name and address of each, or what else shows that it runs
	//	}
	//
	//	func (e *AliveError) Error() string
	AliveError = recovery.AliveError
	// JournalLossError means that a recovery would give up entries that were acknowledged from
	// journals, because it has too few of those. Nothing was changed in the bucket.
	//
	// Its definition:
	//
	//	type JournalLossError struct {
	//		Chains []string // for each chain, what is missing
	//	}
	//
	//	func (e *JournalLossError) Error() string
	JournalLossError = recovery.JournalLossError
)

// OpenRecovery takes a data directory, and reads the metadata that a cluster is
// to go on with, for Look and Run. Close must follow. Errors: *AliveError; those
// of package cluster on the data directory, the bucket and the snapshot;
// *BucketError; api.ErrInvalid for a refused bucket, such as a backup that keeps a history.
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

func (recoveryBuckets) Checked(b *blobstore.Bucket) backup.Target { return checkedBucket{b} }

func (recoveryBuckets) Unusable(b *blobstore.Bucket, err error) error {
	return &BucketError{URL: b.URL(), Err: err}
}

func (recoveryBuckets) RefuseCopy(b *blobstore.Bucket) error {
	return &BucketError{URL: b.URL(), Err: ErrBackupCopy}
}
