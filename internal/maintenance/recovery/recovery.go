package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/collected"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/internal/storage/journal/bucketjournal"
	"github.com/wpd-io/wpd/segment"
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
	// metadata. The feature level rises to 6. All logs get bucket durability, unless the deployment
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
	found    cluster.Found // by Look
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
	if err := r.loadRunMetadata(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if !convert {
		if err := r.assumeClusterObject(ctx); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	r.Recovery, err = cluster.OpenRecovery(ctx, cluster.RecoveryConfig{
		Dir: c.DataDir, Name: c.Name, Bucket: &r.bucket, BucketURL: r.store.URL(), Snapshot: c.Snapshot, Backup: r.backupState,
		Positions: []positions.Lister{cursors.Stored, groups.Stored}, Transactions: txncoordinator.Stored,
		PauseRetention: c.PauseRetention, Stateless: c.Stateless, Convert: convert, DryRun: c.DryRun,
		JournalBuckets: c.hasJournalBuckets(), Keys: c.Keys,
	})
	if err != nil {
		return nil, err
	}
	if err := r.checkNewDir(); err != nil {
		return nil, err
	}
	if err := r.alone(ctx); err != nil {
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
	r.finder, err = offline.NewFinder(ctx, r.bucket.Store, offline.Options{Progress: c.Progress})
	return r, err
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
func (r *Recovery) Look(ctx context.Context) (*cluster.RecoveryReport, error) {
	var err error
	if err := r.findCollected(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if r.found, err = r.look(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if r.cfg.Alive != nil {
		if r.ends, err = r.chainEnds(ctx); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	if err := r.findRunningOwners(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	return r.preview(ctx)
}

// Run starts the cluster's next incarnation. Call it after Look. Once Run has begun, the cluster
// cannot return to an earlier incarnation. Run seals all unsealed chains, adds what the bucket
// holds to the metadata, and leaves a data directory on which a node can start as the only member.
// It may be interrupted at any point; then run a new Recovery, on the same data directory or
// another one. Entries that the bucket lacks are not an error: the report lists them under Lost.
// For those in journals, see [JournalLossError].
func (r *Recovery) Run(ctx context.Context) (*cluster.RecoveryReport, error) {
	if r.cfg.DryRun {
		return nil, errors.New("recover: the recovery was opened for a dry run")
	}
	if err := r.alone(ctx); err != nil {
		return nil, err
	}
	if err := r.findRunningOwners(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.checkJournals(ctx); err != nil {
		return nil, err
	}
	// The disk may have no other space. Until now, the stopped nodes could have needed it to start again.
	if err := reserve.RemoveUnused(r.store.URL()); err != nil {
		r.cfg.Logger.Warn("cannot remove the reserve of a node that has stopped", "err", err)
	}
	if err := r.takeBucket(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.restoreClusterObject(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if r.transfer != nil { // the first Finder reads the backup
		var err error
		if r.finder, err = offline.NewFinder(ctx, r.view, offline.Options{Progress: r.cfg.Progress}); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	if err := r.removeDamagedKeyStoreObject(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.Begin(ctx, r.found); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	if err := r.findCollected(ctx); err != nil { // before a sealer fills collected keys
		return nil, fmt.Errorf("recover: %w", err)
	}
	// A node that opens a chain checks for a later incarnation before it writes entries there. So
	// each chain with entries exists by now, and this look finds it.
	found, err := r.look(ctx)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	// From the seals on, nothing is acknowledged on these chains. A node that still runs
	// opens one more chain before it sees the claim, and that needs a seal too.
	s := &sealing{Recovery: r, store: r.store}
	for {
		if err := s.run(ctx, found); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
		cuts := found.Cuts
		if found, err = r.look(ctx); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
		// A seal's index begins where these cuts end. A cut that only this look finds would overlap it.
		found.Cuts = cuts
		found.Seals = s.seals
		found.Rebuilt = s.rebuilt
		found.JournalGaps = s.journalGaps
		if !slices.ContainsFunc(found.Chains, func(x *offline.FoundChain) bool {
			_, known := r.State().Chain(x.Epoch)
			_, sealed := s.seals[x.Epoch]
			return x.Written() && !known && !sealed
		}) {
			report, err := r.Finish(ctx, found)
			s.addTo(report)
			return report, err
		}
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

// findCollected compares the metadata with what garbage collection has left. A conversion has complete ones.
func (r *Recovery) findCollected(ctx context.Context) error {
	if r.convert {
		return nil
	}
	earlier := r.collected
	base := r.Recovery.State()
	found, err := collected.Find(ctx, collected.Request{Store: r.bucket.Store, Base: base, Epochs: r.finder.Epochs, Unproven: r.Unproven() || r.runMetadataLost})
	if err != nil {
		return err
	}
	r.collected = found
	r.caughtUp = found.Apply(base)
	if earlier != nil || found != nil { // the Finder remembers sealed chains, with their earlier cuts
		r.finder, err = offline.NewFinder(ctx, r.bucket.Store, offline.Options{Progress: r.cfg.Progress})
	}
	return err
}

// look looks at the chains that the metadata don't know, or don't know the seal
// of, or may be wrong about; and at those where a log was that went on since.
func (r *Recovery) look(ctx context.Context) (f cluster.Found, err error) {
	there, err := r.finder.Epochs(ctx)
	if err != nil {
		return f, err
	}
	s := r.State()
	r.finder.SetBase(r.collected.ForFinder(r.Recovery.State()))
	f.Collected = r.collected
	f.Store = r.store
	f.Backup = r.from
	for c := range s.Unsealed() { // the bucket may lack all of it
		there = append(there, c.Epoch)
	}
	slices.Sort(there)
	there = slices.DeleteFunc(slices.Compact(there), func(e fragment.Epoch) bool {
		c, ok := s.Chain(e)
		return ok && c.Retired
	})
	wanted := func(e fragment.Epoch) bool {
		c, ok := s.Chain(e)
		return !ok || c.State != fsm.ChainSealed || slices.Contains(r.Suspects(), e)
	}
	epochs := slices.DeleteFunc(slices.Clone(there), func(e fragment.Epoch) bool { return !wanted(e) })
	if f.Chains, err = r.finder.Find(ctx, epochs); err != nil {
		return f, err
	}
	var more []fragment.Epoch
	for _, c := range f.Chains {
		for _, stay := range c.Stays {
			l, ok := s.Log(stay.Log)
			if !ok {
				continue
			}
			if last, ok := l.Last(); ok && last.End == 0 && last.Attachment < stay.Attachment && slices.Contains(there, last.Epoch) {
				more = append(more, last.Epoch)
			}
		}
	}
	slices.Sort(more)
	if more = slices.DeleteFunc(slices.Compact(more), wanted); len(more) > 0 {
		earlier, err := r.finder.Find(ctx, more)
		if err != nil {
			return f, err
		}
		f.Chains = append(f.Chains, earlier...)
		slices.SortFunc(f.Chains, func(a, b *offline.FoundChain) int { return cmp.Compare(a.Epoch, b.Epoch) })
	}
	for i, x := range f.Chains {
		f.Chains[i] = r.collected.Complete(x)
	}
	beginStays(s, f.Chains)
	markShortChains(s, f.Chains)
	if r.identities, err = r.Identities(ctx); err != nil { // after the chains, so that it has their members
		return f, err
	}
	f.JournalsLostSince = r.journalsLostSince(f)
	f.Cuts = make(map[fragment.Epoch][]fsm.Cut)
	for _, x := range f.Chains {
		from := uint64(1)
		if c, ok := s.Chain(x.Epoch); ok {
			if c.State != fsm.ChainOpen {
				continue
			}
			if n := len(c.Cuts); n > 0 {
				from = c.Cuts[n-1].To
			}
		} else if compacted := r.collected.Cuts(x.Epoch); len(compacted) > 0 {
			f.Cuts[x.Epoch] = compacted
			from = compacted[len(compacted)-1].To
		}
		cuts, err := r.finder.Cuts(ctx, x, from)
		if err != nil {
			return f, err
		}
		for _, c := range cuts {
			f.Cuts[x.Epoch] = append(f.Cuts[x.Epoch], fsm.Cut{From: c.From, To: c.To, Index: fsm.Ref(c.Index)})
		}
	}
	return f, nil
}

// markShortChains raises Durable of each unsealed chain that ends before the metadata say
// that it can. Its sealer then puts a gap at the end. That records the loss in the bucket,
// and makes the logs on the chain skip the LSNs that the missing objects may have held.
func markShortChains(s *fsm.State, found []*offline.FoundChain) {
	unsealed := make(map[fragment.Epoch]*offline.FoundChain)
	ends := make(map[fragment.Attachment]fragment.LSN)
	for _, x := range found {
		if c, ok := s.Chain(x.Epoch); ok && c.State != fsm.ChainSealed && !x.Sealed {
			unsealed[x.Epoch] = x
		}
		for _, stay := range x.Stays {
			ends[stay.Attachment] = stay.End
		}
	}
	for l := range s.Logs("") {
		for _, e := range l.Shared() { // a log is forked only at an LSN that is durable
			if x := unsealed[e.Epoch]; x != nil && e.End > ends[e.Attachment] && (ends[e.Attachment] > 0 || !compacted(s, e.Epoch)) {
				x.Durable = max(x.Durable, x.End, 1)
			}
		}
		for _, e := range l.Extents {
			x := unsealed[e.Epoch]
			// A compacted index has only the last stay of each log. That stay proves that the
			// chain reaches beyond the earlier ones.
			if x == nil || e.Attachment < x.LastAttachments[l.ID] {
				continue
			}
			// A log is attached only after the opening is durable, and is detached or
			// trimmed only at an LSN that is.
			if !x.Written() || cmp.Or(e.End, l.First) > max(e.First, ends[e.Attachment]) {
				x.Durable = max(x.Durable, x.End, 1)
			}
		}
	}
}

// compacted reports whether a chain has a compacted cut. Stays that lie in those are not always found.
func compacted(s *fsm.State, e fragment.Epoch) bool {
	c, ok := s.Chain(e)
	return ok && slices.ContainsFunc(c.Cuts, fsm.Cut.Compacted)
}

// ended reports whether the metadata know that a stay is over. Its log needs no LSNs skipped
// for objects that are lost at the end of the chain.
func ended(s *fsm.State, stay offline.FoundStay) bool {
	l, ok := s.Log(stay.Log)
	if !ok {
		return false
	}
	last, _ := l.Last()
	return stay.Attachment < last.Attachment || stay.Attachment == last.Attachment && last.End != 0 && stay.End <= last.End
}
