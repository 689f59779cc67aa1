package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/base"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// RecoveryConfig says what a recovery starts from, and where it puts the result.
type RecoveryConfig struct {
	// Dir is the data directory of the new incarnation's first node. It is either new or
	// belongs to a stopped node of the cluster. Required, unless Stateless is set.
	Dir string
	// Stateless puts the result into the bucket, for a stateless node. Dir then only supplies what the bucket lacks.
	Stateless bool
	// JournalBuckets says that the new node gets journal buckets, so that a stateless one keeps durability journal.
	// It does so anyway if the deployment has used some.
	JournalBuckets bool
	// Convert refuses metadata that may be incomplete, and takes none of the precautions for
	// those: see ConversionError and ErrAlreadyConverted.
	Convert bool
	// Name is the node's name; see Config.Name.
	Name string
	// Bucket is the cluster's bucket. Required.
	Bucket Objects
	// BucketURL is used in messages, and stored for later ones.
	BucketURL string
	// Snapshot is metadata that Member.Snapshot wrote. If it is nil, the recovery uses the
	// metadata in Dir, if any, including its whole Raft log. The bucket's newest checkpoint
	// replaces either one, unless that one continues the checkpoint.
	Snapshot io.Reader
	// Backup is the metadata of a backup of this bucket, or nil. The recovery uses them if it has no newer ones.
	Backup *fsm.State
	// Positions list what internal logs store about other logs, for RecoveryReport.SetBack.
	// Package node sets them.
	Positions []positions.Lister
	// Transactions lets the report list the transactions that the recovery aborts.
	Transactions positions.TransactionLister
	// Keys let the recovery read the cleaned parts of encrypted logs, if the metadata lack those. May be nil.
	Keys keys.Store
	// PauseRetention pauses retention and cleaning even if no entry has expired yet.
	PauseRetention bool
	// DryRun leaves Dir as it is, and does not create it. Begin must not be called then.
	DryRun bool

	// wrap lets tests inject faults into the stores.
	wrap func(*raftstore.Stores)
}

// Recovery builds the next incarnation of a cluster's metadata, offline, in one node's data
// directory. That node gets a new identity and is the only member. All earlier nodes are
// removed. If one still runs or is restarted, the new members refuse it and CheckIncarnation
// stops it. It can only join as a new node.
//
// Nothing is changed before Begin. After Begin, no node of an earlier incarnation can start or
// open a chain, so Finish or another Recovery must follow. A recovery may be interrupted at
// any point and run again. It is not safe for concurrent use.
type Recovery struct {
	config RecoveryConfig
	dir    *dataDir
	copied string // the temporary copy of Raft's files in a dry run
	stores *raftstore.Stores
	me     self // the node's new identity
	boot   boot

	base base.Base // what the recovery starts from

	saved          *fsm.State    // from RecoveryConfig.Snapshot, or nil
	local          *fsm.State    // from the data directory, or nil
	localCommitted checkpoint.ID // the position of the data directory's Raft snapshot
	suspect        []fragment.Epoch
	was            self          // the data directory's identity, if it has one
	servers        []raft.Server // of its last Raft configuration
	cut            bool          // an earlier recovery in it was cut off

	index  uint64 // the last raft index in Dir
	term   uint64 // the last raft term in Dir
	begun  uint64 // the highest incarnation claimed in the bucket; 0 if there was no recovery yet
	target uint64 // the incarnation, once Begin has claimed it
}

// OpenRecovery locks the data directory and reads the metadata. It returns Open's errors about
// the data directory and the bucket, fsm.Restore's errors about the snapshot, or a *BucketError
// if the bucket holds no cluster.
func OpenRecovery(ctx context.Context, c RecoveryConfig) (_ *Recovery, err error) {
	r := &Recovery{config: c}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("recover: %w", err), r.Close())
		}
	}()
	checked, err := Config{Dir: c.Dir, Name: c.Name, Bucket: c.Bucket, BucketURL: c.BucketURL}.validate()
	if err != nil {
		return nil, err
	}
	r.config.BucketURL = checked.BucketURL
	there, err := readCluster(ctx, c.Bucket)
	switch {
	case err != nil:
		return nil, err
	case there.IsZero():
		return nil, &BucketError{Key: fragment.ClusterKey, Reason: "is not there: " + checked.BucketURL + " holds no cluster"}
	}
	if r.begun, err = highestIncarnation(ctx, c.Bucket, 0); err != nil {
		return nil, err
	}
	if c.Convert {
		if err := r.checkNotConverted(ctx, checked); err != nil {
			return nil, err
		}
	}
	// Read the snapshot first, so that a damaged one leaves no new directory behind.
	if c.Snapshot != nil {
		if r.saved, err = fsm.Restore(c.Snapshot, nil); err != nil {
			return nil, fmt.Errorf("read the saved metadata: %w", err)
		}
		if id := r.saved.Cluster().ID; id != there {
			return nil, &SnapshotError{Cluster: id, Bucket: there, BucketURL: checked.BucketURL}
		}
	}
	if err := r.openDir(checked); err != nil {
		return nil, err
	}
	if c.wrap != nil {
		c.wrap(r.stores)
	}
	if err := raftstore.Guard(func() error { return r.load(there) }); err != nil {
		return nil, err
	}
	r.base.Sources = r.sources()
	if err := raftstore.Guard(func() error { return r.base.Choose(ctx) }); err != nil {
		return nil, err
	}
	r.keepName()
	return r, r.checkConversion(ctx)
}

// openDir locks the data directory. A recovery to a stateless node needs none, and creates none.
func (r *Recovery) openDir(c Config) (err error) {
	if r.config.Stateless {
		if c.Dir == "" {
			r.stores = raftstore.InMemory()
			return nil
		}
		if _, err := os.Stat(c.Dir); err != nil {
			return &DataDirError{Dir: c.Dir, Reason: "can't be opened", Err: err}
		}
	}
	if r.config.DryRun {
		return r.openDirUnchanged(c)
	}
	if r.dir, err = openDataDir(c.Dir); err != nil {
		return err
	}
	r.stores, err = openStores(r.dir, false, raftlog.New(c.Logger))
	return err
}

// load reads the data directory's metadata, and generates the node's new identity.
func (r *Recovery) load(there fragment.ClusterID) error {
	was, found, err := readSelf(r.stores.Stable, Config{Dir: r.config.Dir, Name: r.config.Name})
	if err != nil {
		return err
	}
	r.was = was
	r.cut = errs.Has[*RecoveryCutError](checkRecovered(r.stores.Stable, r.config.Dir))
	fresh, err := r.stores.Empty()
	if err != nil {
		return err
	}
	if !fresh {
		if !found || was.cluster != there {
			return &OtherClusterError{Dir: r.config.Dir, BucketURL: r.config.BucketURL, Mine: was.cluster, Bucket: there, WasURL: was.BucketURL}
		}
		if err := r.loadMetadata(); err != nil {
			return fmt.Errorf("read the metadata of data directory %s: %w", r.config.Dir, err)
		}
	}
	if r.saved == nil && r.local != nil && r.local.Cluster().ID != there {
		return &OtherClusterError{Dir: r.config.Dir, BucketURL: r.config.BucketURL, Mine: r.local.Cluster().ID, Bucket: there, WasURL: was.BucketURL}
	}
	r.me = self{
		Version: recordVersion, Name: cmp.Or(r.config.Name, was.Name, nameDefault), Joined: true,
		Cluster: there.String(), cluster: there, BucketURL: r.config.BucketURL,
	}
	r.me.Identity = newIdentity(r.me.Name)
	r.boot = boot{}.next()
	return nil
}

// keepName gives the new node the name of the stateless node that it continues, unless it has one.
func (r *Recovery) keepName() {
	named := r.config.Name != "" || r.was.Name != ""
	continues := r.base.HasRecords || r.config.Convert
	if n := metalog.NodeOf(r.base.State); n != nil && continues && !named {
		r.me.Name = n.Name
		r.me.Identity = newIdentity(n.Name)
	}
}

// sources returns what the base is chosen from, after load.
func (r *Recovery) sources() base.Sources {
	return base.Sources{
		Bucket: r.config.Bucket, Cluster: r.me.cluster,
		Saved: r.saved, Backup: r.config.Backup, Local: r.local, LocalCommitted: r.localCommitted, LeadsTo: r.leadsTo,
		OtherCluster: func(key string, other fragment.ClusterID) error {
			return &BucketError{Key: key, Reason: fmt.Sprintf("belongs to cluster %s, and the bucket to cluster %s", other, r.me.cluster)}
		},
	}
}

// Fresh reports whether no metadata survived, not even a checkpoint.
func (r *Recovery) Fresh() bool { return r.base.Name == base.None }

// Unproven reports whether State may be older than the bucket's collection point.
func (r *Recovery) Unproven() bool { return r.base.Unproven }

// State returns the metadata that the recovery starts from. The caller must not change it.
// Begin may replace it with a newer checkpoint.
func (r *Recovery) State() *fsm.State { return r.base.State }

// Suspects returns the chains for which the metadata may contain uncommitted changes, because
// a Raft log does not record how much of it was committed. The caller must read these chains
// from the bucket, which decides.
func (r *Recovery) Suspects() []fragment.Epoch {
	if r.base.Name == base.Checkpoint || r.base.Name == base.Records {
		return nil
	}
	return r.suspect
}

// Identity returns the identity of the node that will be the only member.
func (r *Recovery) Identity() string { return r.me.Identity }

// ClusterID is the id of the cluster.
func (r *Recovery) ClusterID() fragment.ClusterID { return r.me.cluster }

// Nonce returns the nonce of that node's first boot. The recovery's seals carry it.
func (r *Recovery) Nonce() fragment.Nonce { return r.boot.nonce }

// Applied returns the Raft index of State.
func (r *Recovery) Applied() uint64 { return r.base.State.AppliedIndex() }

// Incarnation returns the incarnation that Begin claimed, or 0 before Begin.
func (r *Recovery) Incarnation() uint64 { return r.target }

// Nodes are the members that the snapshot and the data directory know: none of them
// may run. A checkpoint's members are left out. The bucket may be a copy, and those
// nodes may still serve the original.
func (r *Recovery) Nodes() (all []*fsm.Node) {
	seen := make(map[string]bool)
	for _, s := range []*fsm.State{r.local, r.saved} {
		if s == nil {
			continue
		}
		for n := range s.Nodes() {
			if !n.Removed && !seen[n.Identity] {
				seen[n.Identity] = true
				all = append(all, n)
			}
		}
	}
	return all
}

// Close unlocks the data directory.
func (r *Recovery) Close() error {
	var err error
	if r.stores != nil {
		err = r.stores.CloseClean()
	}
	if r.dir != nil {
		err = errors.Join(err, r.dir.close())
	}
	if r.copied != "" {
		err = errors.Join(err, os.RemoveAll(r.copied))
	}
	r.stores, r.dir = nil, nil
	return err
}

// SnapshotError means that a metadata snapshot and the bucket belong to different clusters.
type SnapshotError struct {
	Cluster   fragment.ClusterID // the snapshot's cluster; zero if it has none
	Bucket    fragment.ClusterID
	BucketURL string
}

func (e *SnapshotError) Error() string {
	if e.Cluster.IsZero() {
		return "the saved metadata are of no cluster: they were saved before there was one"
	}
	return fmt.Sprintf("the saved metadata are of cluster %s, but %s belongs to cluster %s", e.Cluster, e.BucketURL, e.Bucket)
}

// RecoveryCutError means that a recovery was interrupted in this data directory.
type RecoveryCutError struct {
	Dir         string
	Incarnation uint64
}

func (e *RecoveryCutError) Error() string {
	return fmt.Sprintf("data directory %s was to begin incarnation %d of its cluster's metadata, and that was cut off: "+
		"run the same wpd cluster recover, convert or snapshot restore again", e.Dir, e.Incarnation)
}

// OverError means that the cluster's metadata was restored or recovered, and that this node
// belongs to an earlier incarnation. It matches fs.ErrExist, like a conditional create that
// lost to another node.
type OverError struct {
	Dir               string // empty: in memory
	Mine, Incarnation uint64
	Key               string // the object that claims the newer incarnation
	By                string // identity of the node that began it, empty if not known

	inBucket bool // the member is stateless or read-only
}

func (e *OverError) Error() string {
	if e.inBucket {
		return fmt.Sprintf("the bucket was recovered or converted, and goes on as incarnation %d (%s); this instance knows only incarnation %d", e.Incarnation, e.Key, e.Mine)
	}
	by := ""
	if e.By != "" {
		by = " by node " + e.By
	}
	return fmt.Sprintf("the cluster was restored or recovered%s, and goes on as incarnation %d (%s); this node knows only incarnation %d. "+
		"If that was cut off, run it again; otherwise, to join as a new member, %s", by, e.Incarnation, e.Key, e.Mine, rejoinAdvice(e.Dir))
}

// Is makes every OverError an fs.ErrExist.
func (e *OverError) Is(target error) bool { return target == fs.ErrExist }
