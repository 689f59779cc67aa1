package node_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

// quietWorld is a world in memory whose node collects only when it is asked to.
func quietWorld(t *testing.T, mem *blobtest.Mem) *testcluster.World {
	w := worldOn(t, mem)
	w.Config.GC.Interval = -1
	return w
}

// startUntilEnd starts a node that is crashed at the end of the test, if it still runs.
func startUntilEnd(t *testing.T, w *testcluster.World) *testcluster.Proc {
	t.Helper()
	p := start(t, w)
	t.Cleanup(p.Crash)
	return p
}

// putAll appends entries one by one, with a writer that it closes.
func putAll(t *testing.T, p *testcluster.Proc, log string, entries []string, o ...wpd.WriterOption) {
	t.Helper()
	w, err := create(t, p, log).Writer(t.Context(), o...)
	require.NoError(t, err)
	put(t, w, entries...)
	require.NoError(t, w.Close())
}

func collectNow(t *testing.T, p *testcluster.Proc) {
	t.Helper()
	r, err := p.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
	require.NoError(t, err)
	require.NotZero(t, r.DeletedObjects)
}

// collectedCluster is what a crashed node left in a bucket that it had collected.
type collectedCluster struct {
	mem                      *blobtest.Mem
	dir, oldDir              string
	oldSnapshot, newSnapshot []byte
}

// newCollectedCluster leaves a retired chain, a sealed and an open one that are compacted,
// and a chain that no checkpoint knows.
func newCollectedCluster(t *testing.T) *collectedCluster {
	c := &collectedCluster{mem: blobtest.NewMem()}
	w := quietWorld(t, c.mem)
	p := startUntilEnd(t, w)
	putAll(t, p, "deleted", many("deleted")[:10])
	stop(t, p)
	p = startUntilEnd(t, w)
	putAll(t, p, "idle", many("idle")[:10])
	putAll(t, p, "kept", many("kept")[:10], wpd.ProducerID("p"))
	stop(t, p)
	p = startUntilEnd(t, w)
	c.oldSnapshot, c.oldDir = saved(t, p), copyDir(t, w.Dir)

	putAll(t, p, "kept", many("kept")[10:20], wpd.ProducerID("p"))
	putAll(t, p, "trimmed", many("trimmed")[:10])
	trimmed := create(t, p, "trimmed")
	require.NoError(t, trimmed.Trim(t.Context(), 6))
	_, err := trimmed.Hold(t.Context(), "audit", 7)
	require.NoError(t, err)
	require.NoError(t, create(t, p, "empty").Configure(t.Context(), func(c *wpd.LogConfig) { c.RetentionAge = time.Hour }))
	require.NoError(t, p.Client().Delete(t.Context(), "deleted"))
	collectNow(t, p)

	putAll(t, p, "kept", many("kept")[20:30], wpd.ProducerID("p"))
	c.newSnapshot = saved(t, p)
	p.Crash()
	before := c.mem.Clone()
	p = startUntilEnd(t, w)
	putAll(t, p, "kept", many("kept")[30:], wpd.ProducerID("p"))
	putAll(t, p, "late", many("late")[:3])
	p.Crash()
	require.Equal(t, before.Keys(checkpoint.Prefix), c.mem.Keys(checkpoint.Prefix))
	c.dir = w.Dir
	return c
}

// requireLogs starts the recovered node, and checks all that the cluster had.
func (c *collectedCluster) requireLogs(t *testing.T, w *testcluster.World) {
	t.Helper()
	p := startUntilEnd(t, w)
	for range 2 {
		infos := map[string]wpd.LogInfo{}
		for info, err := range p.Client().Logs(t.Context(), "") {
			require.NoError(t, err)
			infos[info.Name] = info
		}
		require.Len(t, infos, 5)
		require.Equal(t, numbered("kept", 1, 40), content(t, p, "kept"))
		require.Equal(t, numbered("idle", 1, 10), content(t, p, "idle"))
		require.Equal(t, numbered("trimmed", 6, 10), content(t, p, "trimmed"))
		require.Equal(t, numbered("late", 1, 3), content(t, p, "late"))
		require.Equal(t, []wpd.Hold{{Name: "audit", From: 7}}, infos["trimmed"].Holds)
		require.Equal(t, time.Hour, infos["empty"].Config.RetentionAge)
		require.Zero(t, infos["late"].Config.RetentionAge)
		producer, err := create(t, p, "kept").Producer(t.Context(), "p")
		require.NoError(t, err)
		require.EqualValues(t, 40, producer.Last)
		_, err = p.Client().Service().RunGC(t.Context(), logservice.EmptyingCycle)
		require.NoError(t, err)
	}
	stop(t, p)
	whole(t, w)
}

// numbered is the entries of many(what) from LSN first to last.
func numbered(what string, first, last wpd.LSN) map[wpd.LSN]string {
	all := map[wpd.LSN]string{}
	for lsn := first; lsn <= last; lsn++ {
		all[lsn] = many(what)[lsn-1]
	}
	return all
}

// plantFalseEnds does what a slow sealer may: it puts a gap and a seal into collected keys.
func plantFalseEnds(t *testing.T, mem *blobtest.Mem, id fragment.ClusterID) {
	t.Helper()
	for e := fragment.Epoch(1); e <= 3; e++ {
		for n, kind := range map[uint64]fragment.Kind{2: fragment.KindGap, 3: fragment.KindSeal} {
			o := fragment.Encode(fragment.Head{Kind: kind, Epoch: e, N: n, Cluster: id, Incarnation: 1},
				&fragment.Directory{Seal: &fragment.Seal{Node: "slow", Boot: 1}})
			require.NoError(t, mem.Create(t.Context(), fragment.ChainKey(e, n), o.Parts), "the key was collected")
		}
	}
}

// damageCheckpoints overwrites the manifests of the n newest checkpoints.
func damageCheckpoints(mem *blobtest.Mem, n int) {
	keys := mem.Keys(checkpoint.Prefix)
	for _, key := range keys[len(keys)-n:] {
		mem.Put(key, []byte("damaged"))
	}
}

// TestRecoverCollectedBucket recovers a collected bucket from each kind of metadata. Those
// that are older than the checkpoint lead to deleted objects, so the checkpoint replaces them.
// False seals and gaps stand in the collected keys.
func TestRecoverCollectedBucket(t *testing.T) {
	var c *collectedCluster
	bubble.Test(t, func(b *testing.T) {
		c = newCollectedCluster(b)
		c.dir, c.oldDir = copyDirFor(t, b, c.dir), copyDirFor(t, b, c.oldDir)
	})
	plantFalseEnds(t, c.mem, metadataOf(t, c.oldSnapshot).Cluster().ID)
	for _, x := range []struct {
		name, dir    string
		snapshot     []byte
		damaged      int
		base, reason string
	}{
		{name: "the bucket alone", base: "checkpoint", reason: "no other metadata"},
		{name: "an old snapshot", snapshot: c.oldSnapshot, base: "checkpoint", reason: "replaces the snapshot"},
		{name: "a new snapshot", snapshot: c.newSnapshot, base: "snapshot", reason: "continues checkpoints/"},
		{name: "an old data directory", dir: c.oldDir, base: "checkpoint", reason: "replaces the data directory"},
		{name: "the last data directory", dir: c.dir, base: "data directory", reason: "continues checkpoints/"},
		{name: "a damaged newest checkpoint", snapshot: c.oldSnapshot, damaged: 1, base: "checkpoint", reason: "skipped: "},
		{name: "two damaged checkpoints", snapshot: c.newSnapshot, damaged: 2, base: "snapshot", reason: "no checkpoint can be read"},
		{name: "the parts of two damaged checkpoints", snapshot: c.oldSnapshot, damaged: 2, base: "checkpoint", reason: "newest of all metadata"},
	} {
		t.Run(x.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := c.mem.Clone()
				damageCheckpoints(mem, x.damaged)
				w := quietWorld(t, mem)
				if x.dir != "" {
					w.Dir = copyDir(t, x.dir)
				}
				r := recovered(t, w, x.snapshot)
				require.Equal(t, x.base, r.Base)
				require.Contains(t, r.BaseReason, x.reason)
				require.Empty(t, r.Conflicts)
				require.Empty(t, r.Lost)
				require.Equal(t, fsm.FeatureLevel, r.FeatureLevel)
				require.False(t, r.CollectionPaused)
				written, _, err := checkpoint.Newest(t.Context(), bucketOf(mem))
				require.NoError(t, err)
				require.Equal(t, r.Incarnation, written.Cluster().Incarnation)
				c.requireLogs(t, w)
			})
		})
	}
}

// copyDirFor copies a directory of a subtest to one that lasts as long as t.
func copyDirFor(t, sub *testing.T, dir string) string {
	to := filepath.Join(t.TempDir(), "copy")
	require.NoError(sub, os.CopyFS(to, os.DirFS(dir)))
	return to
}

// TestCollectorPausesWhileRecoveryRuns: a recovery has looked at a bucket without checkpoints.
// An overlooked node then compacts, writes checkpoints and pauses, and the recovery runs. If the
// node paused before its incarnation check, it deletes nothing. If it paused after, it deletes
// only what is dead in the checkpoint that the recovery chose after its claim.
func TestCollectorPausesWhileRecoveryRuns(t *testing.T) {
	for name, pause := range map[string]blobtest.Fault{
		"before its check": {Kind: blobtest.Create, Prefix: fragment.IndexPrefix(checkpoint.GuardEpoch), Hang: true},
		"after its check":  {Kind: blobtest.Delete, Hang: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := blobtest.NewMem()
				old := quietWorld(t, mem)
				old.Options.RequestTimeout = time.Hour
				p := startUntilEnd(t, old)
				putAll(t, p, "a", many("a"))
				w := quietWorld(t, mem)
				r, err := openRecovery(t, w, saved(t, p))
				require.NoError(t, err)
				preview, err := r.Look(t.Context())
				require.NoError(t, err)
				require.Equal(t, "snapshot", preview.Base)

				rule := p.Faults.Add(pause)
				cycle := make(chan error, 1)
				go func() {
					_, err := p.Client().RunGC(context.WithoutCancel(t.Context()))
					cycle <- err
				}()
				require.NoError(t, rule.Wait(t.Context(), 1))
				report, err := r.Run(t.Context())
				require.NoError(t, err)
				require.NoError(t, r.Close())
				require.Equal(t, "checkpoint", report.Base)
				require.Empty(t, report.Lost)

				p.Faults.Clear()
				err = <-cycle
				_, kept := mem.Object(fragment.ChainKey(1, 1))
				if pause.Kind == blobtest.Delete {
					require.False(t, kept, "the collector went on")
				} else {
					require.ErrorContains(t, err, "goes on as incarnation 2")
					require.True(t, kept)
				}
				p.Crash()
				p = startUntilEnd(t, w)
				require.Equal(t, numbered("a", 1, 40), content(t, p, "a"))
				stop(t, p)
				whole(t, w)
			})
		})
	}
}

// TestDirectoryOlderThanCheckpointDoesNotStart: it knows the open chain, but not that its
// fragments were collected, and would seal it at the first hole. Each attempt to start adds raft
// entries, so there are enough attempts for its raft index to pass the checkpoint's.
func TestDirectoryOlderThanCheckpointDoesNotStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		w := quietWorld(t, mem)
		p := startUntilEnd(t, w)
		putAll(t, p, "a", many("a")[:3])
		copied := copyDir(t, w.Dir)
		collectNow(t, p)
		p.Crash()
		chains := mem.Keys(fragment.ChainsPrefix())
		w.Dir = copied
		reasons := map[string]int{}
		for range 12 {
			_, err := w.Start(t.Context())
			var rolledBack *cluster.RolledBackError
			require.ErrorAs(t, err, &rolledBack)
			require.Contains(t, rolledBack.Where, checkpoint.Prefix)
			reasons[rolledBack.What]++
		}
		require.Len(t, reasons, 2, "first the raft index shows it, then the checkpoint's content: %v", reasons)
		require.Equal(t, chains, mem.Keys(fragment.ChainsPrefix()))
	})
}
