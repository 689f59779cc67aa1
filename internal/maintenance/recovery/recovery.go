package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/collected"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
	"github.com/wpd-io/wpd/wal/offline"
)

// Config configures the recovery of a cluster that has lost its metadata or its quorum.
type Config struct {
	// Bucket is the cluster's URL. Required.
	Bucket string
	// From is the URL of a backup, which is only read. Run copies one of its runs into Bucket, and recovers the
	// cluster there. Bucket must then be empty, or hold what an interrupted recovery from that backup has left.
	// DataDir must be new, and Snapshot and JournalDirs empty. See [Recovery.Backup].
	//
	// If Bucket is the one that was backed up, Run copies only what that has lost. It keeps all that is newer than
	// the backup, and is otherwise a recovery without From. At must then be zero.
	From string
	// FromStore is used in place of From; the caller closes it.
	FromStore *blobstore.Bucket
	// At chooses the newest run of From at or before this time. Zero: the last run.
	At time.Time
	// CopyProgress is called after every object that is copied from the backup, never concurrently. It may be nil.
	CopyProgress func(backup.Progress)
	// DataDir is the data directory of the recovered node: either an existing one of the cluster,
	// whose metadata are used, or a new one. Required, unless Stateless is set.
	DataDir string
	// Stateless makes the recovered node stateless. DataDir is then optional, and only a source of
	// metadata. All logs get bucket durability, unless the deployment
	// has used journal buckets, or is given some.
	Stateless bool
	// Name is the node's name. It defaults to the name stored in the data directory, or to "n1" for a
	// new directory.
	Name string
	// Snapshot is saved metadata (from wpd cluster snapshot save) to use in place of the metadata in
	// the data directory. If it is nil, the data directory's metadata are used; with a new data
	// directory, they are rebuilt from the bucket alone. In either case the bucket's newest checkpoint
	// is used instead, unless those metadata continue from it.
	Snapshot io.Reader
	// Alive reports whether a node of the cluster responds at a gRPC address. If it is nil, the
	// recovery does not look for running nodes. See [Recovery.Running].
	Alive func(ctx context.Context, cluster, addr string) bool
	// AliveConcurrent lets Alive be called for several addresses at once.
	AliveConcurrent bool
	// Force continues even if nodes are running. Those nodes stop, and must rejoin as new nodes.
	Force bool
	// JournalDirs are journal directories of the cluster's stopped nodes, in addition to the one in
	// DataDir. A chain that acknowledged from journals needs those of two of its three nodes. The
	// journals of a running node do not count, even with Force.
	JournalDirs []string
	// JournalBuckets are the URLs of the deployment's journal buckets, as in the node's settings. A chain that
	// acknowledged from buckets needs two of its three, or one of its one or two. They count even while its node runs.
	// Those of another bucket are refused, so a recovery of a copy or a backup takes only new ones.
	JournalBuckets []string
	// JournalStores are used like JournalBuckets; the caller closes them.
	JournalStores []*blobstore.Bucket
	// AcceptJournalLoss continues with too few journals, and gives up the entries that only the
	// missing journals held. Without it, Run returns a *JournalLossError.
	AcceptJournalLoss bool
	// PauseRetention pauses retention and cleaning even if no entry has expired yet.
	// See wpd.Client.ResumeRetention.
	PauseRetention bool
	// Keys let the recovery read the cleaned parts of encrypted logs, if the metadata lack those. Without them, the
	// report lists the logs that may hold such a part. May be nil.
	Keys keys.Store
	// Store is used in place of Bucket, for example from [blobstore.FromGoCloud];
	// the caller closes it.
	Store *blobstore.Bucket
	// Progress is called periodically. It may be nil.
	Progress func(offline.Progress)
	Logger   *slog.Logger // nil: silent
	// DryRun makes the recovery read-only: it neither changes nor creates DataDir or Bucket, and Run fails.
	DryRun bool
}

// AliveError reports that nodes are still running that a recovery would remove from the cluster.
type AliveError struct {
	Nodes []string // the name and address of each node, or other evidence that it is running
}

func (e *AliveError) Error() string {
	return "nodes of the cluster are running: " + strings.Join(e.Nodes, ", ") + "; stop them first"
}

// Recovery restores a cluster's metadata offline: see [Open].
type Recovery struct {
	*cluster.Recovery
	cfg      Config
	buckets  Buckets
	store    *blobstore.Bucket
	view     segment.Store // store or, if that is a backup copy, its last committed backup
	bucket   movingView    // view, for the embedded Recovery
	closers  []func() error
	finder   *offline.Finder
	found    adopt.Found // by Look
	journals oldJournals
	ends     chainEnds // as Look left them

	journalBuckets *bucketjournal.Set // without places unless some are given
	// previewed has the last record that Look has found in each chain's journal buckets.
	previewed map[fragment.Epoch]uint64

	convert bool
	// clusterObject is the content for a lost or damaged cluster.json; nil if the bucket's is intact.
	clusterObject []byte

	identities []string // see cluster.Recovery.Identities

	from     segment.Store    // the backup, with the objects of all runs; nil if there is none
	transfer *backup.Transfer // nil unless the recovery is from a backup into another bucket
	copied   backup.Report    // by transfer
	// runMetadataLost says that the recovery is from a backup run, and starts from older metadata or none. A run has
	// no garbage, so any older metadata may lead to objects that it lacks.
	runMetadataLost bool

	repair      *copies.Repair // nil unless the recovery is from a backup into the cluster's own bucket
	repaired    RecoveredBackup
	backupState *fsm.State // see cluster.RecoveryConfig.Backup

	collected *collected.Changes // nil unless the metadata lead to collected objects
	caughtUp  *fsm.State         // the metadata with those changes
}

// Buckets opens and refuses buckets as a node does at its start. Package node implements it.
type Buckets interface {
	// Open returns c.Store, or else opens c.Bucket, read-only in a dry run. It fails if the bucket cannot be read.
	Open(ctx context.Context, c Config) (b *blobstore.Bucket, closeBucket func() error, err error)
	// JournalPlaces returns the journal buckets of c, read-only in a dry run. It refuses what a node's settings refuse.
	JournalPlaces(c Config) ([]bucketjournal.Place, error)
	// Checked returns b with a Probe that remembers a failure.
	Checked(b *blobstore.Bucket) backup.Target
	// Unusable returns the error for a bucket that cannot be used because of err.
	Unusable(b *blobstore.Bucket, err error) error
	// RefuseCopy returns the error for a bucket that is a backup copy.
	RefuseCopy(b *blobstore.Bucket) error
}

// Open takes a data directory, and reads the metadata that a cluster is to go on with. Close must follow.
// c.Logger must be set. For convert, see cluster.RecoveryConfig.Convert.
func Open(ctx context.Context, c Config, buckets Buckets, convert bool) (_ *Recovery, err error) {
	r := &Recovery{cfg: c, buckets: buckets, convert: convert}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if err := r.openView(ctx); err != nil {
		return nil, err
	}
	r.bucket.Store = r.view
	_, isCopy := r.view.(*backup.View)
	if isCopy && convert { // its metadata may lack revocations and fencing
		return nil, buckets.RefuseCopy(r.store)
	}
	if err := runSteps(ctx, r.loadRunMetadata, r.assumeClusterObject); err != nil {
		return nil, err
	}
	r.Recovery, err = cluster.OpenRecovery(ctx, cluster.RecoveryConfig{
		Dir: c.DataDir, Name: c.Name, Bucket: &r.bucket, BucketURL: r.store.URL(), Snapshot: c.Snapshot, Backup: r.backupState,
		Positions: []positions.Lister{cursors.Stored, groups.Stored, subscriptions.Stored}, Transactions: txncoordinator.Stored,
		PauseRetention: c.PauseRetention, Stateless: c.Stateless, Convert: convert, DryRun: c.DryRun,
		JournalBuckets: c.hasJournalBuckets(), Keys: c.Keys,
	})
	if err != nil {
		return nil, err
	}
	if err := r.checkNewDir(); err != nil {
		return nil, err
	}
	if err := r.refuseRunningNodes(ctx); err != nil {
		return nil, err
	}
	if err := r.openOldJournals(); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.openJournalBuckets(ctx); err != nil {
		return nil, err
	}
	if err := r.planRepair(ctx); err != nil {
		return nil, err
	}
	return r, r.resetFinder(ctx)
}

// Close unlocks the data directory.
func (r *Recovery) Close() error {
	errs := []error{r.journals.close()}
	if r.Recovery != nil {
		errs = append(errs, r.Recovery.Close())
	}
	for _, closeBucket := range r.closers {
		errs = append(errs, closeBucket())
	}
	r.Recovery = nil
	r.closers = nil
	r.journals = nil
	return errors.Join(errs...)
}

// Look scans what the bucket holds beyond the metadata, and reports what Run would do. It changes
// nothing.
func (r *Recovery) Look(ctx context.Context) (*adopt.Report, error) {
	if err := runSteps(ctx, r.findCollected, r.lookAndRemember, r.findRunningOwners); err != nil {
		return nil, err
	}
	return r.preview(ctx)
}

// Run starts the cluster's next incarnation. Call it after Look. Once Run has begun, the cluster
// cannot return to an earlier incarnation. Run seals all unsealed chains, adds what the bucket
// holds to the metadata, and leaves a data directory on which a node can start as the only member.
// It may be interrupted at any point; then run a new Recovery, on the same data directory or
// another one. Entries that the bucket lacks are not an error: the report lists them under Lost.
// For those in journals, see [JournalLossError].
func (r *Recovery) Run(ctx context.Context) (*adopt.Report, error) {
	if r.cfg.DryRun {
		return nil, errors.New("recover: the recovery was opened for a dry run")
	}

	// 1. Refuse to begin beside a running node, or with too few journals.
	if err := r.refuseRunningNodes(ctx); err != nil {
		return nil, err
	}
	if err := r.findRunningOwners(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.checkJournals(ctx); err != nil {
		return nil, err
	}

	// 2. Prepare the bucket: copy what it needs of a backup, and replace the records that a node cannot start without.
	r.removeReserves()
	if err := runSteps(ctx, r.takeBucket, r.restoreClusterObject, r.leaveBackup, r.removeDamagedKeyStoreObject); err != nil {
		return nil, err
	}

	// 3. Claim the next incarnation. A node that opens a chain checks for a later incarnation before it writes
	// entries there. So each chain with entries exists after the claim, and step 5 finds it.
	if err := r.Begin(ctx, r.found); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}

	// 4. Find what garbage collection has deleted, before a sealer fills those keys with gaps (package collected).
	if err := r.findCollected(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}

	// 5. Seal all chains, and rebuild their lost indexes (package reindex).
	s := &sealing{Recovery: r, store: r.store}
	found, err := s.sealAll(ctx)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}

	// 6. Add what only the bucket knows to the metadata (package adopt), and store them.
	report, err := r.Finish(ctx, found)
	s.addTo(report)
	return report, err
}

// runSteps stops at the first step that fails.
func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return fmt.Errorf("recover: %w", err)
		}
	}
	return nil
}

// removeReserves frees space, because the disk may have no other. Until the recovery begins, the stopped nodes could
// need their reserves to start again.
func (r *Recovery) removeReserves() {
	if err := reserve.RemoveUnused(r.store.URL()); err != nil {
		r.cfg.Logger.Warn("cannot remove the reserve of a node that has stopped", "err", err)
	}
}

// State returns the metadata that the recovery starts from. After Look, their chains have the compactions that
// have replaced collected objects. The caller must not change them.
func (r *Recovery) State() *fsm.State {
	if r.collected == nil {
		return r.Recovery.State()
	}
	return r.caughtUp
}
