package adopt

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/collected"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/visibility"
)

// How many numbers the next incarnation skips beyond the highest known ones. An earlier
// incarnation may have assigned numbers that left no trace in the bucket, and its nodes may
// still be assigning more. None may be reused: clients keep log ids, and epochs and
// attachments distinguish an old node's writes from new ones.
const (
	epochsSkipped      = 1 << 20
	logsSkipped        = 1 << 20
	attachmentsSkipped = 1 << 16 // of 2³²
	// generationsSkipped does the same for a log's generation. It fences the exclusive writers of
	// earlier incarnations, which must open the log again.
	generationsSkipped = 1 << 10
)

// Found is what the bucket holds beyond the metadata.
type Found struct {
	Chains []*offline.FoundChain // the chains that the metadata lacks, does not record as sealed, or may be wrong about
	// Cuts lists each chain's consecutive cuts. They start at fragment 1, or after the last
	// cut that the metadata has.
	Cuts map[fragment.Epoch][]fragment.Cut
	// Seals has the seal of each chain that the metadata does not record as sealed. A preview
	// may lack some.
	Seals map[fragment.Epoch]fsm.Seal
	// Rebuilt has the cuts of the chains whose indexes are rebuilt, or that have damaged objects.
	Rebuilt map[fragment.Epoch]reindex.Result
	// JournalsLostSince is the time from which acknowledged entries may be lost for lack of
	// journals, or 0 if none are.
	JournalsLostSince fragment.Micros
	// JournalGaps has what the operator has given up with the journals of each chain.
	JournalGaps map[fragment.Epoch]Gaps
	// Collected is nil unless garbage collection has deleted objects that the metadata lead to.
	Collected *collected.Changes
	// Store is the bucket, for the indexes of a cleaning that is undone; nil: none is. A preview does not use it.
	Store reindex.Store
	// Backup has the objects of all runs of the backup that the recovery takes from; nil if there is none.
	Backup segment.Store
}

// Input is what an adoption starts from.
type Input struct {
	Bucket  segment.Store
	Cluster fragment.ClusterID
	Found   Found

	// Base is the metadata to start from. BaseName and BaseReason go into the report.
	Base                 *fsm.State
	BaseName, BaseReason string
	// Fresh says that no metadata survived, so Base holds only the cluster's id.
	Fresh bool
	// Unproven says that Base may be older than the collection point.
	Unproven bool
	// Damage says why Base may lack the last records of a stateless node; nil if it lacks none.
	Damage error
	// Complete says that Base has every committed command. The chains are then only sealed, as
	// after a restart, and logs, writers, tokens, positions and transactions stay as they are.
	Complete bool
	// Stateless says that the new node has no disk. It has journals only with JournalBuckets.
	Stateless, JournalBuckets bool
	// Local is the data directory's metadata, or nil. The epochs, log ids and attachments in
	// it are not used again, even if it is not the base.
	Local *fsm.State
	// RaftIndex is the data directory's last Raft index. Commands are applied above it.
	RaftIndex uint64

	// Incarnation is the one to begin, and Node is its only member.
	Incarnation uint64
	Node        fsm.Node
	// Boots has the highest boot number of each node that the bucket knows, by identity.
	Boots map[string]uint64
	// Positions list what internal logs store about other logs, for Report.SetBack.
	Positions []positions.Lister
	// Transactions lets the report list the transactions that the recovery aborts.
	Transactions positions.TransactionLister
	// Keys let the recovery read encrypted bases that the metadata lack. May be nil.
	Keys keys.Store
	// PauseRetention pauses retention and cleaning even if no entry has expired yet.
	PauseRetention bool
	// Preview says that the chains are not sealed yet, and that nothing may be written.
	Preview bool
}

// adoption is the state of one Run. Its steps change a copy of the base.
type adoption struct {
	state        *fsm.State
	in           Input
	index        uint64                                 // the Raft index of the last command
	stays        map[fragment.LogID][]offline.FoundStay // each log's stays, sorted by attachment
	byAttachment map[fragment.Attachment]offline.FoundStay
	opened       map[fragment.Epoch]fragment.Micros // when the first object of each found chain was written
	snapshotted  map[fragment.LogID]bool            // the logs whose trims may rely on a snapshot
	predecessors visibility.Predecessors            // nil until a fork needs them
	gaps         []LostRange                        // see reportGaps
	undone       []copies.Undo                      // see undoCleanings
	report       *Report
}

// Run returns the metadata of the next incarnation and a report. It changes neither in.Base nor the bucket.
func Run(ctx context.Context, in Input) (*fsm.State, *Report, error) {
	state, err := clone(in.Base)
	if err != nil {
		return nil, nil, err
	}
	a := &adoption{
		state: in.Found.Collected.ForAdoption(state), in: in, index: max(in.RaftIndex, in.Base.AppliedIndex()),
		stays: make(map[fragment.LogID][]offline.FoundStay), byAttachment: make(map[fragment.Attachment]offline.FoundStay),
		opened: make(map[fragment.Epoch]fragment.Micros), report: newReport(in),
	}
	a.indexStays()
	for _, step := range a.steps(ctx) {
		if err := step(); err != nil {
			return nil, nil, fmt.Errorf("recover: %w", err)
		}
	}
	a.report.finish(a.state)
	a.reportUndoneLosses()
	return a.state, a.report, nil
}

// steps returns the steps of an adoption, in order.
func (a *adoption) steps(ctx context.Context) []func() error {
	reading := func(step func(context.Context) error) func() error {
		return func() error { return step(ctx) }
	}
	sealChains := []func() error{
		a.addCuts,
		a.beginIncarnation,
		a.removeUnknownNodes,
		a.adoptChains,
		a.recordSeals,
		a.acceptJournalGaps,
	}
	if a.in.Complete {
		return append(sealChains,
			a.resumeTokens,
			a.defaultTrashWindow,
			a.fitJournals,
			a.checkState,
			reading(a.findLosses),
		)
	}
	return append(sealChains,
		a.replaceIndexes,

		// Bring the logs up to date with the bucket.
		a.findSnapshotLogs,
		a.joinStays,
		a.adoptLogs,
		reading(a.followCollection),
		a.completeTopics,
		a.promoteImports,
		reading(a.reconcileSnapshots),
		reading(a.undoCleanings),
		a.deleteUnusedBases,
		a.retireCollected,
		a.fitJournals,
		reading(a.uncoverEntries),
		a.pauseCollection,
		a.checkState,

		// Report what is lost, and keep the cluster from deleting more before the operator has looked.
		reading(a.findLosses),
		a.reportGaps,
		reading(a.addMissingBases),
		reading(a.setBackPositions),
		reading(a.pauseRetention),
		a.restartTrashWindow,
		a.defaultTrashWindow,
		reading(a.listStatesLost),
		reading(a.markUnknownValues),
	)
}

// checkState checks the invariants of the metadata. Earlier steps may have replaced a.state.
func (a *adoption) checkState() error { return a.state.Check() }

// clone returns a deep copy of a state.
func clone(s *fsm.State) (copied *fsm.State, err error) {
	out, in := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { _ = in.CloseWithError(s.Snapshot(in)) }) // Restore receives the error
	defer wg.Wait()
	defer out.Close() //nolint:errcheck // it never fails
	return fsm.Restore(out, nil)
}

// apply applies a command at the next index. A refusal is returned as an error.
func (a *adoption) apply(c *fsmpb.Command) error {
	a.index++
	res, err := a.state.Apply(a.index, c)
	return cmp.Or(err, res.Err)
}

// applyAll stops at the first command that is refused.
func (a *adoption) applyAll(commands []*fsmpb.Command) error {
	for _, c := range commands {
		if err := a.apply(c); err != nil {
			return err
		}
	}
	return nil
}

// indexStays groups the stays by log and by attachment. A cluster never assigns an attachment
// twice; if the bucket has one twice anyway, the stay on the later chain wins.
func (a *adoption) indexStays() {
	for _, c := range a.in.Found.Chains {
		a.opened[c.Epoch] = c.Time
		for _, s := range c.Stays {
			if old, ok := a.byAttachment[s.Attachment]; ok {
				a.report.conflict("attachment %d is that of log %d on chain %d and of log %d on chain %d: the latter counts",
					s.Attachment, old.Log, uint64(old.Epoch), s.Log, uint64(s.Epoch))
			}
			a.byAttachment[s.Attachment] = s
		}
	}
	for _, s := range a.byAttachment {
		a.stays[s.Log] = append(a.stays[s.Log], s)
	}
	for _, all := range a.stays {
		slices.SortFunc(all, func(x, y offline.FoundStay) int { return cmp.Compare(x.Attachment, y.Attachment) })
	}
}

// addCuts adds the found cuts to the chains that the base has as open. It must run before beginIncarnation,
// after which no chain is open and cuts are refused.
func (a *adoption) addCuts() error {
	for _, x := range a.in.Found.Chains {
		if c, ok := a.state.Chain(x.Epoch); !ok || c.State != fsm.ChainOpen {
			continue
		}
		for _, cut := range a.in.Found.Cuts[x.Epoch] {
			if err := a.apply(fsm.NewAddCut(x.Epoch, cut)); err != nil {
				return fmt.Errorf("add a cut of chain %d: %w", uint64(x.Epoch), err)
			}
		}
	}
	return nil
}

// beginIncarnation starts the new incarnation, with the new node as its only member. It also raises the
// feature level.
func (a *adoption) beginIncarnation() error {
	me := a.in.Node.Identity
	epoch, log, attachment := a.highestKnown()
	epoch += epochsSkipped
	log += logsSkipped
	attachment += min(attachmentsSkipped, fsm.AttachmentMax-min(attachment, fsm.AttachmentMax))
	for a.state.Cluster().Incarnation < a.in.Incarnation {
		c := fsm.NewNextIncarnation(a.state.Cluster().Incarnation, epoch, log, attachment, []string{me}, me)
		if err := a.apply(c); err != nil {
			return fmt.Errorf("begin the next incarnation: %w", err)
		}
	}
	if err := a.apply(fsm.NewRegisterBoot(a.in.Node)); err != nil {
		return fmt.Errorf("register node %s: %w", me, err)
	}
	a.report.Incarnation = a.state.Cluster().Incarnation
	return a.raiseLevel()
}

// highestKnown returns the highest numbers that any metadata or the bucket show to be assigned.
func (a *adoption) highestKnown() (epoch fragment.Epoch, log fragment.LogID, attachment fragment.Attachment) {
	for _, s := range []*fsm.State{a.state, a.in.Local} {
		if s != nil {
			epoch = max(epoch, s.HighestEpoch())
			log = max(log, s.HighestLog())
			attachment = max(attachment, s.HighestAttachment())
		}
	}
	for _, c := range a.in.Found.Chains {
		epoch = max(epoch, c.Epoch)
	}
	for _, s := range a.byAttachment {
		log = max(log, s.Log)
		attachment = max(attachment, s.Attachment)
	}
	return epoch, log, attachment
}

// pauseCollection stops garbage collection after a conflict. A log that could not be adopted looks
// deleted, and the collector would delete its entries. With outdated metadata, so may a lost range look trimmed.
func (a *adoption) pauseCollection() error {
	atRisk := len(a.report.Conflicts) > 0 || a.outdated()
	if !atRisk {
		return nil
	}
	return a.apply(fsm.NewPauseCollection(true))
}

// removeUnknownNodes records as removed each node that the bucket knows and the metadata does
// not. If such a node still runs, the cluster then refuses its connections.
func (a *adoption) removeUnknownNodes() error {
	for _, identity := range slices.Sorted(maps.Keys(a.in.Boots)) {
		if _, known := a.state.Node(identity); known || fsm.CheckNodeName("identity", identity) != nil {
			continue
		}
		n := fsm.Node{Identity: identity, Name: identity, Boot: a.in.Boots[identity], Feature: fsm.FeatureLevel}
		if err := a.apply(fsm.NewRegisterBoot(n)); err != nil {
			return fmt.Errorf("register node %s: %w", identity, err)
		}
		if err := a.apply(fsm.NewRemoveNode(identity)); err != nil {
			return fmt.Errorf("remove node %s: %w", identity, err)
		}
		a.report.removed(identity)
	}
	return nil
}

// adoptChains adds the chains that the metadata lacks.
func (a *adoption) adoptChains() error {
	for _, x := range a.in.Found.Chains {
		c, known := a.state.Chain(x.Epoch)
		switch {
		case known && hasOtherWriter(c, x.Opening):
			return fmt.Errorf("chain %d was opened by boot %d of node %s, the metadata say boot %d of node %s: "+
				"they are not this cluster's past; use other metadata, or a new data directory and none",
				uint64(x.Epoch), x.Opening.Boot, x.Opening.Node, c.Boot, c.Node)
		case known, !x.Written():
			continue // an unwritten chain needs no record, since its epoch is never reused
		}
		adopted := fsm.Chain{
			Epoch: x.Epoch, Node: reindex.UnknownNode, Boot: 1, Incarnation: max(x.Incarnation, 1), Window: fsm.WindowMax, Kind: fsm.KindObjects,
			Sealer: a.in.Node.Identity, Cuts: a.in.Found.Cuts[x.Epoch],
		}
		if o := x.Opening; o != nil {
			adopted.Node = o.Node
			adopted.Boot = o.Boot
			adopted.Window = max(o.Window, 1)
		}
		if err := a.apply(fsm.NewAdoptChain(adopted)); err != nil {
			return fmt.Errorf("adopt chain %d: %w", uint64(x.Epoch), err)
		}
		a.report.ChainsAdopted++
	}
	return nil
}

// hasOtherWriter reports whether the metadata contradict a chain's opening, which may be nil.
func hasOtherWriter(c *fsm.Chain, o *fragment.Opening) bool {
	if o == nil || c.Node == reindex.UnknownNode {
		return false
	}
	return o.Node != c.Node || o.Boot != c.Boot
}

// recordSeals records the seal of every unsealed chain.
func (a *adoption) recordSeals() error {
	ends := make(map[fragment.Epoch]uint64)
	for _, x := range a.in.Found.Chains {
		ends[x.Epoch] = max(x.End, x.Durable+1)
	}
	for _, c := range slices.Collect(a.state.Unsealed()) {
		s, sealed := a.in.Found.Seals[c.Epoch]
		if !sealed && !a.in.Preview {
			return fmt.Errorf("chain %d is not sealed", uint64(c.Epoch))
		}
		if !sealed {
			s = assumedSeal(c, ends[c.Epoch])
		}
		if err := a.apply(fsm.NewSeal(c.Epoch, s)); err != nil {
			return fmt.Errorf("seal chain %d: %w", uint64(c.Epoch), err)
		}
		a.report.ChainsSealed++
	}
	return nil
}

// assumedSeal returns a seal for a preview, where a sealer would put it. Its index does not exist, so a reader
// rebuilds that from the chain, and caches it under its key.
func assumedSeal(c *fsm.Chain, end uint64) fsm.Seal {
	at := max(end, c.DurableHint+1)
	if n := len(c.Cuts); n > 0 {
		at = max(at, c.Cuts[n-1].To)
	}
	return fsm.Seal{At: at, Index: reindex.MissingIndex("preview-" + c.Epoch.String())}
}
