// Package backup copies a running cluster into another bucket, and opens such a copy.
//
// A backup is a snapshot of the metadata and the objects that it needs. For each unsealed
// chain it also holds the tail: the fragments behind the last cut. So it does not depend on
// a writer that cuts in time. A node finds the snapshot and the ends of the tails at one moment (package moment),
// while the commits of transactions are paused. A killed backup leaves nothing to undo.
//
// Readers of a bucket look beyond its checkpoint, so a checkpoint alone cannot commit a
// backup. A record in the copy does: it names the checkpoint and the end of each tail, and a
// [View] hides everything beyond them. docs/internals/format.md specifies the records.
//
// A copy may keep a history of its runs. [ReadHistory] lists them, and [OpenAt] shows the copy as one has left it.
package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/txn"
)

const (
	// snapshotsMax is how often a backup starts over because collection has overtaken it.
	snapshotsMax = 100
	// writersWait ends the attempts to get a better snapshot after the second. Each may wait long for a stalled writer.
	writersWait = 12 * time.Second
	// storeLate is from how long on Config.storeWait shows that the store had an outage.
	storeLate = time.Second
)

// Target is the bucket that holds the copy.
type Target interface {
	collect.Store
	// Probe checks that the bucket can be written, and honours conditional creates.
	Probe(ctx context.Context) error
}

// Moment says where the unsealed chains ended when a snapshot was taken, or why that is not known.
type Moment struct {
	LastFragments map[uint64]uint64 // by epoch
	Failure       string
	Temporary     bool // another attempt may succeed
}

// Config says what is copied, and where to.
type Config struct {
	// Moment writes the metadata, with every command that was committed before the call, and says where the
	// unsealed chains end.
	Moment func(ctx context.Context, w io.Writer) (Moment, error)
	// Freeze is used in place of Moment, unless it is nil. It is Moment for a node in this process, which shares its metadata.
	Freeze   func(ctx context.Context) (*fsm.State, Moment, error)
	Pause    txn.Pauser // may be nil for a cluster without transactions
	Source   segment.Store
	Target   Target
	Progress func(Progress) // may be nil; calls do not overlap
	Logger   *slog.Logger
	// URL names the target as the cluster records it. It may be empty.
	URL string
	// SourceURL names the source, for advice. It may be empty.
	SourceURL string
	// Recheck reads all that the target's runs need, and replaces what is damaged or missing.
	Recheck bool
	// Free returns the free bytes of the target's file system. It is nil for a target without one.
	Free func() (uint64, error)
	// CountIntact returns how many of some entries are intact in any object of a bucket. It may be nil.
	CountIntact func(ctx context.Context, store segment.Store, cluster fragment.ClusterID, lost []LostEntries) (uint64, error)
	// Keep is for how long the copy keeps its runs from now on. 0 leaves the copy's rule as it is; see also KeepNone.
	Keep time.Duration
	// DefaultKeep is the period of a new copy if Keep is 0.
	DefaultKeep time.Duration
	// AdmitOlder is called before a copy is changed that lacks the run which the cluster has recorded for it. It may be nil.
	AdmitOlder func(*fsm.State) error
	// AdmitEmpty is called before an empty target is changed, and returns the Keep to use. It may be nil.
	AdmitEmpty func(context.Context, *fsm.State) (keep time.Duration, _ error)
	// Approve is called before anything is changed if Keep shortens or ends the rule. If it returns an error, the run
	// stops. It may be nil.
	Approve func(Plan) error
	Now     func() time.Time // the clock for the times of runs; nil: time.Now

	asOf     time.Time                // when the last snapshot was asked for; Report.Began for the first
	previous *previous                // nil: the run rechecks
	current  *fsm.State               // the last snapshot; nil before the first
	moment   Moment                   // of the last snapshot
	reaches  map[fragment.Epoch]reach // of the unsealed chains of the last snapshot
	// storeWait is how long it last took to find those in the bucket. That waits for the end of an outage.
	storeWait time.Duration

	firstKeep time.Duration // DefaultKeep if the run begins the copy, and otherwise 0

	summaryBytesMax int // for tests; 0: the size of an object

	ofCluster bool       // the source is a cluster's bucket, and not a copy
	approved  bool       // Approve has agreed
	swept     uint64     // see summary.Swept
	intact    *objectSet // what Recheck has found intact in the target, or has stored

	followsFailure bool // the run before this one has not committed

	record uint64 // the number of the newest record that the run has found or written
	fenced bool   // it has written that record, so no earlier run can commit
}

// Run makes a backup. If objects of the source are damaged, it commits the rest and returns
// the report with a *DamageError; if entries may be only in journals, with an *IncompleteError;
// if the copy has lost earlier runs, with an ErrDamaged. If the target has no space, the error is a *FullError.
// A target that it refuses is unchanged, and the error is an api.ErrInvalid.
func Run(ctx context.Context, c Config) (*Report, error) {
	c.Target = limitedTarget{c.Target}
	c.ofCluster = true
	c.intact = &objectSet{}
	report, err := c.runWithRoom(ctx)
	if lost, ok := errors.AsType[lostReplacement](err); ok {
		c.Logger.Warn("the whole copy is read again, because an object in it is damaged or missing", "object", string(lost))
		c.Recheck = true
		report, err = c.runWithRoom(ctx)
	}
	return report, c.describeFull(ctx, err)
}

// runOnce writes nothing before it has admitted the target. It returns a lostReplacement if it has committed, and the
// copy must be mended before anything is deleted.
func (c *Config) runOnce(ctx context.Context) (*Report, error) {
	report := &Report{Began: c.now()}
	c.asOf = report.Began
	if err := c.checkKeep(); err != nil {
		return nil, err
	}
	state, err := c.state(ctx)
	if err != nil {
		return nil, err
	}
	if state.Require(fsm.LevelCollection) != nil { // a node of an earlier release, at the level without checkpoints
		return nil, &api.LevelError{Need: fsm.LevelCollection, Have: state.Cluster().Feature}
	}
	last, err := c.admit(ctx, state)
	if err != nil {
		return nil, err
	}
	c.record = last.n
	c.fenced = false
	copied, err := c.copiedState(ctx, last)
	if err != nil {
		return nil, err
	}
	if err := checkNoRollback(last, copied, state); err != nil {
		return nil, err
	}
	if err := c.admitIfBehind(last, copied, state); err != nil {
		return nil, err
	}
	c.firstKeep = 0
	if last.n == 0 {
		c.firstKeep = c.DefaultKeep
	}
	if last.n == 0 && c.AdmitEmpty != nil {
		if c.Keep, err = c.AdmitEmpty(ctx, state); err != nil {
			return nil, err
		}
	}
	if c.previous, err = c.loadPrevious(ctx, last, copied); err != nil {
		return nil, err
	}
	if err := c.probe(ctx, last); err != nil {
		return nil, err
	}
	begun, err := c.begin(ctx, last)
	if err != nil {
		return nil, err
	}
	c.record = begun.n
	c.fenced = true
	c.followsFailure = last.State == stateCopying && last.lost == nil && !last.rebuilt
	// A copy lacks collected objects even if nothing was ever deleted from it.
	if err := c.writeGuard(ctx, state.Cluster().ID); err != nil {
		return nil, err
	}
	p, err := c.copy(ctx, state, begun, report)
	if err != nil {
		return nil, err
	}
	if err := p.commit(ctx); err != nil {
		return nil, err
	}
	p.fill(report)
	var incomplete error
	if len(report.Incomplete) > 0 {
		incomplete = &api.IncompleteError{Logs: report.Incomplete}
	}
	return report, errors.Join(p.finish(ctx), incomplete)
}

// finish deletes the copy's garbage and writes the summary. It returns the damage that the run has found.
func (p *pass) finish(ctx context.Context) error {
	damage := p.lostRunsError()
	if p.damagedTotal > 0 {
		damage = errors.Join(p.damageError(ctx), damage)
	} else if p.Recheck {
		if err := p.deleteDamagedCheckpoints(ctx); err != nil {
			return errors.Join(damage, err)
		}
	}
	if p.damagedTotal+p.lostRuns() > 0 {
		// An earlier backup may hold the only intact copy of some entries, so nothing is deleted.
		return errors.Join(damage, p.summarize(ctx, false, p.swept))
	}
	swept, err := p.sweep(ctx)
	if err == nil {
		err = p.sweepLeftovers(ctx)
	}
	if err != nil {
		return errors.Join(damage, fmt.Errorf("the backup is committed, but its garbage was not all deleted: %w", err))
	}
	return errors.Join(damage, p.summarize(ctx, true, swept))
}

// state returns the first snapshot that another attempt would not improve, or else the last. Attempts that
// failed during an outage of the store do not count, up to the end of the first outage.
func (c *Config) state(ctx context.Context) (*fsm.State, error) {
	began := time.Now()
	attempts := 0
	hadOutage := false
	for {
		s, err := c.snapshot(ctx)
		if err != nil || !c.moment.Temporary && len(c.incompleteLogs(s)) == 0 {
			return s, err
		}
		attempts++
		switch {
		case c.storeWait >= storeLate && !hadOutage:
			hadOutage = true
			began = time.Now()
			attempts = 0
		case attempts == UploadAttempts, attempts > 1 && time.Since(began) >= writersWait:
			return s, nil
		}
		c.asOf = c.now()
	}
}

// oneMoment reports whether the writers have told the ends of the last snapshot's chains.
func (c *Config) oneMoment() bool { return c.moment.Failure == "" }

func (c *Config) incompleteLogs(s *fsm.State) []string {
	if c.oneMoment() { // the writers have uploaded, even if their cuts are late
		return []string{}
	}
	return IncompleteLogs(s)
}

// metadata returns the cluster's metadata, and sets c.moment.
func (c *Config) metadata(ctx context.Context) (s *fsm.State, err error) {
	if c.Freeze != nil {
		s, c.moment, err = c.Freeze(ctx)
		return s, err
	}
	var snapshot bytes.Buffer
	if c.moment, err = c.Moment(ctx, &snapshot); err != nil {
		return nil, err
	}
	return fsm.Restore(&snapshot, c.current)
}

func (c *Config) snapshot(ctx context.Context) (*fsm.State, error) {
	var s *fsm.State
	repeated := false
	err := retries.BackupSnapshot.Call(ctx, func() (err error) {
		if repeated {
			c.asOf = c.now()
		}
		repeated = true
		s, err = c.capture(ctx)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("take a snapshot of the metadata: %w", err)
	}
	c.current = s
	return s, nil
}

// capture takes a snapshot and finds the ends of its unsealed chains. A commit
// in progress could leave the copy with only some of its markers.
func (c *Config) capture(ctx context.Context) (s *fsm.State, err error) {
	if c.Freeze == nil && c.Pause != nil {
		if s, err = c.captureMoment(ctx); s != nil || err != nil {
			return s, err
		}
	}
	take := func() (err error) {
		if s, err = c.metadata(ctx); err != nil {
			return err
		}
		asked := time.Now()
		err = c.findReaches(ctx, s)
		c.storeWait = time.Since(asked)
		return err
	}
	if c.Pause != nil {
		err = txn.BetweenCommits(ctx, c.Pause, take)
	} else if err = take(); err == nil && s.UsesTransactions() {
		err = fmt.Errorf("%w: the cluster has transactions, so the source of its backup needs the method PauseCommits", api.ErrInvalid)
	}
	return s, err
}

// copy runs passes until one is not overtaken by collection. Each keeps what the earlier ones stored.
func (c *Config) copy(ctx context.Context, state *fsm.State, begun *record, report *Report) (*pass, error) {
	for {
		report.Snapshots++
		if c.previous != nil && c.previous.state.AppliedIndex() > state.AppliedIndex() {
			c.previous = nil // a run that began later has come first
		}
		p := &pass{Config: c, state: state, begun: begun, report: report}
		err := p.run(ctx)
		if errors.Is(err, errOpenAll) {
			c.previous = nil
			p = &pass{Config: c, state: state, begun: begun, report: report}
			err = p.run(ctx)
		}
		switch {
		case !errors.Is(err, checkpoint.ErrStale):
			return p, err
		case report.Snapshots == snapshotsMax:
			return nil, fmt.Errorf("collection overtook the backup %d times; run it again after wpd gc pause: %w", snapshotsMax, err)
		}
		c.Logger.Info("collection overtook the backup, which goes on with newer metadata", "err", err)
		c.asOf = c.now()
		if state, err = c.state(ctx); err != nil {
			return nil, err
		}
		if err := begun.fits(state); err != nil {
			return nil, err
		}
	}
}

// firstAttempt reports whether the target was empty when the pass began.
func (p *pass) firstAttempt() bool { return p.begun.n == 1 && p.report.Snapshots == 1 }

// commit writes the checkpoint, reads it back, and writes the record that makes it the backup.
func (p *pass) commit(ctx context.Context) error {
	if err := p.begun.checkNewest(ctx, p.Target); err != nil {
		return err
	}
	if err := p.writeCheckpoint(ctx); err != nil {
		return err
	}
	run := &contents{Index: p.state.AppliedIndex(), HighestEpoch: uint64(p.state.HighestEpoch()), Tails: p.tails, Run: p.facts()}
	before, err := p.recounted(ctx)
	if err != nil {
		return err
	}
	if p.damagedTotal > 0 && p.shortens(before) && before.History.Runs < RunsMax {
		p.Logger.Warn("the copy keeps its period, because an old run may have what the cluster has lost; give --keep again when that loss is repaired or accepted")
		p.Keep = 0
	}
	if p.pruning, err = p.prune(ctx, before, run.Run, p.damagedTotal > 0 || p.lostRuns() > 0); err != nil {
		return err
	}
	if err := p.mendOlderRuns(ctx); err != nil {
		return err
	}
	if p.pruning.keepsPrevious {
		if err := p.begun.archive(ctx, p.Target); err != nil {
			return err
		}
	}
	p.committed, err = p.begun.append(ctx, p.Target, stateComplete, run, p.pruning.history)
	return err
}

// collectionPoint returns the older of the oldest run's checkpoint and the copy's second-newest; false if there is none.
func (p *pass) collectionPoint(ctx context.Context) (checkpoint.ID, bool, error) {
	own := checkpoint.Of(p.state)
	if oldest := p.pruning.oldest; p.pruning.keepsPrevious && oldest.index < own.Index {
		return checkpoint.ID{Incarnation: own.Incarnation, Index: oldest.index}, true, nil
	}
	all, err := checkpoint.List(ctx, p.Target)
	// A later run may have written checkpoints that it has not committed.
	all = slices.DeleteFunc(all, func(id checkpoint.ID) bool { return id.Compare(own) > 0 })
	id, hasPoint := checkpoint.Point(all)
	return id, hasPoint, err
}

// sweep deletes from the copy what is dead at its own collection point, as a cluster would. It returns summary.Swept.
func (p *pass) sweep(ctx context.Context) (swept uint64, err error) {
	id, hasPoint, err := p.collectionPoint(ctx)
	if err != nil {
		return 0, err
	}
	switch {
	case hasPoint && p.pruning.keepsPrevious && p.previous != nil && p.previous.Swept == id.Index: // no run has expired
		swept = id.Index
	case hasPoint:
		switch err := p.sweepAt(ctx, id); {
		case errs.Damaged(err):
			p.Logger.Warn("a later run deletes the copy's garbage, because a checkpoint or an index of an earlier backup cannot be read", "err", err)
		case err != nil:
			return 0, err
		default:
			swept = id.Index
		}
	case p.firstAttempt(): // it has copied nothing that is dead
		swept = p.state.AppliedIndex()
	case p.previous != nil:
		swept = p.previous.Swept
	}
	if err := p.deleteExpiredRuns(ctx); err != nil {
		return 0, err
	}
	return swept, deleteWhere(ctx, p.Target, recordsPrefix, func(key string) bool { return key < p.begun.key() })
}

// sweepAt deletes what is dead in one of the target's checkpoints. Unless the run rechecks, it looks only at
// what has changed since the previous run's sweep. Errors: lostReplacement, and then nothing is deleted.
func (p *pass) sweepAt(ctx context.Context, id checkpoint.ID) (err error) {
	var point *fsm.State
	if p.previous != nil && checkpoint.Of(p.previous.state) == id {
		point = p.previous.state
	} else if point, err = p.readCheckpoint(ctx, id); err != nil {
		return err
	}
	swept, err := p.sweptState(ctx, point)
	if err != nil {
		return err
	}
	var collector collect.Collector
	if p.previous != nil && swept != nil && swept.AppliedIndex() == p.previous.Swept {
		collector.Resume(swept)
	}
	older := upTo(p.Target, point)
	if !p.Recheck { // which has read all that the cluster keeps
		review := collect.Review{Store: p.Target, State: point, Since: swept, Latest: p.state, Waiver: waiver{now: p.state, marked: p.suspect, committed: true}}
		switch lost, err := review.FirstLoss(ctx, p.Target, collector.Changes(ctx, older, point)); {
		case err != nil:
			return err
		case lost != "":
			return lostReplacement(lost)
		}
	}
	deleted, err := collector.SweepChanges(ctx, older, point, func(context.Context) error { return nil })
	p.report.DeletedObjects += deleted.Objects
	p.report.DeletedBytes += deleted.Bytes
	if err != nil {
		return err
	}
	return p.deleteDeadMarks(ctx, point)
}

// upTo returns a target that lists nothing newer than a state. None of that is dead in the state, and in
// a copy with a history it is the work of many runs.
func upTo(target Target, s *fsm.State) collect.Store {
	backup := &contents{Index: s.AppliedIndex(), HighestEpoch: uint64(s.HighestEpoch()), Tails: make(map[uint64]uint64)}
	for c := range s.Unsealed() {
		backup.Tails[uint64(c.Epoch)] = chainmeta.CutsEnd(c)
	}
	return olderObjects{target, &record{Incarnation: s.Cluster().Incarnation, State: stateComplete, Backup: backup}}
}

type olderObjects struct {
	Target
	record *record
}

func (o olderObjects) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return o.record.listCommitted(ctx, o.Target, prefix, after)
}
