package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/offline"
)

// lostKind is a kind of object, and what its loss may cost.
type lostKind struct {
	name string
	keys func(d *damaged) []string

	clusterOnly   bool
	statelessOnly bool
	recovered     bool // there was a recovery before the loss
	sealed        bool // the chain is sealed before the loss
	recovers      bool // an error must advise a recovery; otherwise none may occur
	losesEntries  bool
	losesStates   bool
}

var lostKinds = []lostKind{
	{name: "cluster.json", recovers: true, keys: func(*damaged) []string { return []string{fragment.ClusterKey} }},
	{name: "boot", keys: newest(fragment.NodesPrefix())},
	{name: "incarnation", clusterOnly: true, recovered: true, keys: newest(fragment.IncarnationsPrefix())},
	{name: "incarnation", statelessOnly: true, recovered: true, recovers: true, keys: newest(fragment.IncarnationsPrefix())},
	{name: "opening", keys: func(d *damaged) []string { return []string{fragment.ChainKey(d.last.Epoch, 0)} }},
	{name: "seal", keys: func(d *damaged) []string { return []string{fragment.ChainKey(d.first.Epoch, d.first.Seal.At)} }},
	{name: "fragment", losesEntries: true, keys: func(d *damaged) []string { return []string{d.fragment} }},
	{name: "pack", losesEntries: true, keys: func(d *damaged) []string { return d.packs()[:1] }},
	{name: "index of a seal", keys: func(d *damaged) []string { return []string{d.first.Seal.Index.Key} }},
	{name: "indexes of cuts", keys: (*damaged).indexes},
	{name: "a copy of a compacted index", keys: func(d *damaged) []string { return d.compacted().Keys()[:1] }},
	{name: "compacted index", losesEntries: true, keys: func(d *damaged) []string { return d.compacted().Keys() }},
	{name: "row part", losesEntries: true, keys: func(d *damaged) []string { return d.copies(d.root().Rows[0]) }},
	{name: "a copy of a state part", keys: func(d *damaged) []string { return d.idleStates()[:1] }},
	{name: "state part", recovers: true, losesStates: true, keys: (*damaged).idleStates},
	{name: "state part of a sealed chain", sealed: true, recovers: true, losesStates: true, keys: (*damaged).idleStates},
	{name: "last indexes", recovers: true, losesStates: true, keys: (*damaged).lastIndexes},
	{name: "last indexes of a sealed chain", sealed: true, recovers: true, losesStates: true, keys: (*damaged).lastIndexes},
	{name: "last indexes and a pack", recovers: true, losesStates: true, losesEntries: true, keys: func(d *damaged) []string {
		return append(d.lastIndexes(), d.packs()...)
	}},
	{name: "checkpoint", keys: newest(checkpoint.Prefix)},
	{name: "part of a checkpoint", keys: newest(checkpoint.PartsPrefix)},
	{name: "interim checkpoint", sealed: true, keys: newest(checkpoint.InterimPrefix)},
	{name: "guard", keys: func(d *damaged) []string { return d.mem.Keys(fragment.IndexPrefix(checkpoint.GuardEpoch)) }},
	{name: "last record", statelessOnly: true, recovers: true, keys: newest(metalog.Prefix)},
	{name: "record", statelessOnly: true, recovers: true, keys: func(d *damaged) []string {
		all := d.mem.Keys(metalog.Prefix)
		return append(d.mem.Keys(checkpoint.InterimPrefix), all[len(all)-2]) // such a checkpoint may replace the record
	}},
}

// Each kind of object is deleted in turn. The operator does what the errors advise, and then has a running system
// in which every acknowledged entry is either read or reported as lost.
func TestEveryLostObjectHasAWayForward(t *testing.T) {
	old := indexstore.Limits
	indexstore.Limits = indexstore.Sizes{Block: 60, RowPart: 1000, StatePart: 100} // each log's state has a part of its own
	t.Cleanup(func() { indexstore.Limits = old })
	for _, stateless := range []bool{false, true} {
		for _, kind := range lostKinds {
			if kind.statelessOnly && !stateless || kind.clusterOnly && stateless {
				continue
			}
			t.Run(fmt.Sprintf("stateless=%v/%s", stateless, kind.name), func(t *testing.T) {
				if mainCase := kind.recovers && !kind.sealed; !stateless && !mainCase {
					testenv.FullOnly(t, "restarts three nodes several times")
				}
				t.Parallel()
				inDamaged(t, stateless, func(d *damaged) { d.survive(kind) })
			})
		}
	}
}

// damaged is a world that loses objects. Each log has one named producer, and log "idle" has only compacted entries.
type damaged struct {
	*world
	mem       *blobtest.Mem
	stateless bool

	first, last *fsm.Chain // that hold the logs, as of the last collection
	idle        fragment.LogID
	uncollected *blobtest.Mem // the bucket before that collection
	fragment    string        // has an entry, and is not compacted
}

var damagedLogs = []string{"idle", "a", "b"}

func inDamaged(t *testing.T, stateless bool, script func(d *damaged)) {
	nodes := 3
	if stateless {
		nodes = 1
	}
	config := func(c *node.Config) {
		c.Log.CutFragments = 8
		c.Log.ScrubBytesPerSec = -1
		c.GC.Interval = -1
		if stateless {
			c.Stateless = true
			c.DataDir = ""
			c.Cluster = node.Cluster{}
		}
	}
	inWorld(t, nodes, config, func(w *world) {
		script(&damaged{world: w, mem: w.Store.(*blobtest.Mem), stateless: stateless})
	})
}

func (d *damaged) survive(kind lostKind) {
	if kind.recovered {
		d.recoverAsAdvised()
	}
	d.fill()
	if kind.sealed {
		d.restart()
	}
	d.Kill(d.Up()...)
	time.Sleep(time.Second) // requests that were on their way end
	keys := kind.keys(d)
	require.NotEmpty(d, keys)
	for _, key := range keys {
		require.True(d, d.mem.Lose(key), key)
	}

	failures := withoutConsequences(d.startAndUse())
	require.Equal(d, kind.recovers, len(failures) > 0, "%v", failures)
	for _, err := range failures {
		_, advice := exit.Classify(err)
		require.Contains(d, advice, "wpd cluster recover", "%v", err)
	}
	report := &adopt.Report{}
	if kind.recovers {
		report = d.recoverAsAdvised()
	}
	require.Equal(d, kind.losesStates, slices.Contains(report.StatesLost, "idle"), "%v", report.StatesLost)
	require.Equal(d, kind.name == "cluster.json", report.ClusterObjectLost)

	lost := d.account()
	require.Equal(d, kind.losesEntries, lost > 0, "%d entries are lost", lost)
	d.appendToAll(report.StatesLost)
	if kind.recovers {
		d.gc()
		d.requireOnlyLosses(report)
	}
	d.Kill(d.Up()...)
	require.Empty(d, d.startAndUse())
	require.Equal(d, lost, d.account())
}

// fill leaves the logs on a chain of node 0 that has a compacted cut, later cuts, and fragments after those.
func (d *damaged) fill() {
	for _, name := range damagedLogs {
		_, err := d.Node(0).Client().Create(d.Context(), name, wpd.LogConfig{})
		require.NoError(d, err)
	}
	d.round(damagedLogs)
	d.restart()
	d.round(damagedLogs)
	d.round(damagedLogs)
	d.uncollected = d.mem.Clone()
	d.gc()
	state, _, err := checkpoint.Newest(d.Context(), d.bucket())
	require.NoError(d, err)
	idle, _ := state.LogByName("idle")
	extents := idle.AllExtents()
	d.idle = idle.ID
	d.first, _ = state.Chain(extents[0].Epoch)
	d.last, _ = state.Chain(extents[len(extents)-1].Epoch)

	_, err = d.open("a").Hold(d.Context(), "checkpoint", 1) // causes an interim checkpoint
	require.NoError(d, err)
	time.Sleep(5 * time.Second)
	d.round([]string{"a"})
	d.fragment = slices.Max(d.mem.Keys(fragment.ChainPrefix(d.last.Epoch)))
	for range 3 {
		d.round([]string{"a", "b"})
	}
	time.Sleep(time.Second) // the cuts are committed
	d.round([]string{"b"})
}

func (d *damaged) open(name string) *wpd.Log {
	log, err := d.Node(0).Client().Log(d.Context(), name)
	require.NoError(d, err)
	return log
}

// round appends to each log at node 0.
func (d *damaged) round(names []string) {
	for _, name := range names {
		log := d.open(name)
		if !d.stateless {
			d.move(log, 0)
		}
		writer, err := log.Writer(d.Context(), wpd.ProducerID("p"))
		require.NoError(d, err)
		d.counts[name]++
		lsn, err := writer.Append(d.Context(), fmt.Append(nil, d.counts[name]))
		require.NoError(d, err)
		require.EqualValues(d, d.counts[name], lsn)
		require.NoError(d, writer.Close())
	}
}

// restart leaves the chain of node 0 sealed, and the logs without a writer.
func (d *damaged) restart() {
	d.Kill(d.Up()...)
	d.Start(d.All()...)
	d.AwaitReady()
	time.Sleep(3 * time.Second) // a stateless node writes an interim checkpoint
}

func newest(prefix string) func(*damaged) []string {
	return func(d *damaged) []string {
		all := d.mem.Keys(prefix)
		return all[max(len(all)-1, 0):]
	}
}

// compacted returns the index of the last compacted cut.
func (d *damaged) compacted() (ref fragment.IndexRef) {
	for _, cut := range d.last.Cuts {
		if cut.Compacted() {
			ref = cut.Index
		}
	}
	return ref
}

func (d *damaged) root() *indexstore.Root {
	x, err := indexstore.Open(d.Context(), d.bucket(), d.compacted())
	require.NoError(d, err)
	return x.Root
}

func (d *damaged) copies(p indexstore.Part) []string {
	keys := p.ID.Keys(d.last.Epoch)
	return keys[:]
}

// idleStates returns both copies of the part with the producer of log "idle", which all later indexes share.
func (d *damaged) idleStates() []string {
	id, _, found := indexstore.Find(d.root().States, indexstore.Position{Log: d.idle})
	require.True(d, found)
	return d.copies(indexstore.Part{ID: id})
}

// indexes returns those of the last chain that are not compacted, without their parts.
func (d *damaged) indexes() []string {
	return slices.DeleteFunc(d.mem.Keys(fragment.IndexPrefix(d.last.Epoch)), func(key string) bool { return strings.Contains(key, "part-") })
}

func (d *damaged) lastIndexes() []string { return append(d.indexes(), d.compacted().Keys()...) }

func (d *damaged) packs() []string {
	return slices.DeleteFunc(d.mem.Keys(fragment.PackPrefix(d.last.Epoch)), func(key string) bool { return strings.Contains(key, "index") })
}

// withoutConsequences drops the errors that only follow from another node's failure, if there is one. When two nodes
// stop for the damage, the third has no majority to start with.
func withoutConsequences(failures []error) []error {
	causes := slices.DeleteFunc(slices.Clone(failures), func(err error) bool { return errors.Is(err, context.DeadlineExceeded) })
	if len(causes) == 0 {
		return failures
	}
	return causes
}

// startAndUse starts all nodes, and returns their errors and those of calls at the last one.
func (d *damaged) startAndUse() (failures []error) {
	started := make([]error, len(d.All()))
	starting, stop := context.WithTimeout(d.Context(), 2*time.Minute)
	defer stop()
	var wg sync.WaitGroup
	for _, i := range d.All() {
		wg.Go(func() { started[i] = d.Node(i).Start(starting) })
	}
	wg.Wait()
	failures = slices.DeleteFunc(started, func(err error) bool { return err == nil })
	up := d.Up()
	if len(up) == 0 {
		return failures
	}
	time.Sleep(5 * time.Second) // the lease of a node that has failed ends
	ctx, cancel := context.WithTimeout(d.Context(), time.Minute)
	defer cancel()
	log, err := d.Node(up[len(up)-1]).Client().Log(ctx, "idle")
	require.NoError(d, err)
	if _, err := log.Tail(ctx, wpd.Linearizable()); err != nil {
		failures = append(failures, err)
	}
	return failures
}

// recoverAsAdvised follows docs/operations/repair.md, and requires that the dry run tells the outcome.
func (d *damaged) recoverAsAdvised() *adopt.Report {
	d.Kill(d.Up()...)
	c := node.RecoverConfig{Store: d.bucket(), Stateless: d.stateless}
	if !d.stateless {
		d.RestoreDir(0, d.SaveDir(0)) // waits until the killed node has let go of it
		c.DataDir = d.Node(0).Dir
	}
	time.Sleep(time.Second) // requests that were on their way end
	r, err := node.OpenRecovery(d.Context(), c)
	require.NoError(d, err)
	before := d.mem.Keys("")
	preview, err := r.Look(d.Context())
	require.NoError(d, err)
	require.Equal(d, before, d.mem.Keys(""))
	report, err := r.Run(d.Context())
	require.NoError(d, errors.Join(err, r.Close()))
	require.Empty(d, report.Conflicts)
	require.Equal(d, report.Lost, preview.Lost)
	require.Equal(d, report.StatesLost, preview.StatesLost)
	d.Start(0)
	for _, i := range d.All()[1:] {
		d.Wipe(i)
		d.Start(i)
	}
	d.AwaitReady()
	return report
}

// account requires that each acknowledged entry is read or reported as lost, and counts the lost ones.
func (d *damaged) account() (lost int) {
	for name, count := range d.counts {
		next, end := wpd.LSN(1), wpd.LSN(count+1)
		for e, err := range d.open(name).Read(d.Context(), wpd.Earliest, wpd.Linearizable()) {
			if next >= end {
				break
			}
			if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
				require.Equal(d, next, loss.From, name)
				lost += int(min(loss.To, end) - loss.From)
				next = loss.To
				continue
			}
			require.NoError(d, err, name)
			require.Equal(d, next, e.LSN, name)
			require.Equal(d, fmt.Sprint(next), string(e.Data), name)
			next++
		}
		require.GreaterOrEqual(d, next, end, name)
	}
	return lost
}

// appendToAll requires that no LSN is given out again, and that no producer is forgotten in silence.
func (d *damaged) appendToAll(statesLost []string) {
	for name, count := range d.counts {
		writer, err := d.open(name).Writer(d.Context(), wpd.ProducerID("p"))
		require.NoError(d, err)
		if !slices.Contains(statesLost, name) {
			require.EqualValues(d, count, writer.Stored(), name)
		}
		lsn, err := writer.Append(d.Context(), []byte("afterwards"))
		require.NoError(d, err)
		require.Greater(d, lsn, wpd.LSN(count), name)
		require.NoError(d, writer.Close())
	}
}

// requireOnlyLosses requires that wpd verify finds nothing but the ranges that the recovery has reported.
func (d *damaged) requireOnlyLosses(report *adopt.Report) {
	verified, err := offline.Verify(d.Context(), d.bucket(), offline.VerifyOptions{})
	require.NoError(d, err)
	for _, p := range verified.Problems {
		reported := slices.ContainsFunc(report.Lost, func(l adopt.LostRange) bool { return l.ID == p.Log && l.From <= p.From })
		require.True(d, reported, "%+v is not among %+v", p, report.Lost)
	}
}
