package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// gcWorld is a single node without background cycles, on a store that can fail.
type gcWorld struct {
	*testcluster.World
	t      *testing.T
	mem    *blobtest.Mem
	faults *blobtest.Faults
	p      *testcluster.Proc
}

// gcWorlds runs a test in fake time, on an embedded node and over gRPC.
func gcWorlds(t *testing.T, test func(t *testing.T, w *gcWorld)) {
	for _, name := range []string{"embedded", "grpc"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := &gcWorld{t: t, mem: blobtest.NewMem()}
				w.faults = blobtest.NewFaults(w.mem)
				w.World = worldOn(t, w.faults)
				w.Config.NoSync, w.Config.GC.Interval, w.Config.Log.ScrubBytesPerSec = true, -1, -1
				w.Config.Log.FragmentBytes = 0
				if name == "grpc" {
					w.Network = &testcluster.Network{}
				}
				w.p = start(t, w.World)
				defer func() { stop(t, w.p) }()
				test(t, w)
			})
		})
	}
}

// appendEach appends n entries of a size, each as a batch and so as a fragment of its own.
func appendEach(t *testing.T, c *wpd.Client, name string, n, size int) *wpd.Log {
	t.Helper()
	log, err := testcluster.OpenLog(t.Context(), c, name)
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	for range n {
		_, err := w.Append(t.Context(), bytes.Repeat([]byte{'x'}, size))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return log
}

// sizes returns the size of every object, once the node has made its delayed writes.
func (w *gcWorld) sizes() (all map[string]uint64, sum uint64) {
	time.Sleep(3 * time.Second)
	all = make(map[string]uint64)
	for _, key := range w.mem.Keys("") {
		b, _ := w.mem.Object(key)
		all[key], sum = uint64(len(b)), sum+uint64(len(b))
	}
	return all, sum
}

// planAndRun does a dry run and then a cycle, and requires that the first changed nothing and
// named exactly the objects that the second deleted.
func (w *gcWorld) planAndRun(reasons map[string]bool) {
	t, c := w.t, w.p.Client()
	t.Helper()
	before, _ := w.sizes()
	applied := func() uint64 {
		s, err := w.p.Node.Status(t.Context())
		require.NoError(t, err)
		return s.GetRaftIndex()
	}
	index, planned := applied(), make(map[string]uint64)
	var sum uint64
	plan, err := c.Service().PlanGC(t.Context(), logservice.EmptyingCycle, func(o wpd.Garbage) error {
		require.NotContains(t, planned, o.Key)
		planned[o.Key], reasons[o.Reason], sum = o.Bytes, true, sum+o.Bytes
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, wpd.GCPlan{Objects: uint64(len(planned)), Bytes: sum, CopiedBytes: plan.CopiedBytes}, plan)
	require.Equal(t, index, applied(), "the dry run changed the metadata")
	unchanged, _ := w.sizes()
	require.Equal(t, before, unchanged, "the dry run changed the bucket")

	_, err = c.Service().RunGC(t.Context(), logservice.EmptyingCycle)
	require.NoError(t, err)
	after, _ := w.sizes()
	for key := range after {
		delete(before, key)
	}
	require.Equal(t, before, planned)
}

// A dry run names exactly what the cycle then deletes: of fragments in no cut yet, of open,
// sealed and retired chains, after trims, deletions and retention, and of earlier compactions.
func TestDryRunIsWhatTheCycleDeletes(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		ctx, reasons := t.Context(), make(map[string]bool)
		appendEach(t, w.p.Client(), "gone", 5, 100)
		w.p.Crash()
		w.p = start(t, w.World)
		c := w.p.Client()
		require.NoError(t, c.Delete(ctx, "gone"))
		small := appendEach(t, c, "small", 21, 1000)
		large := appendEach(t, c, "large", 3, 1<<20)
		w.planAndRun(reasons)
		w.planAndRun(reasons) // nothing but checkpoints

		require.NoError(t, small.Trim(ctx, 15))
		require.NoError(t, large.Trim(ctx, 2))
		w.planAndRun(reasons)

		require.NoError(t, large.Configure(ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Second }))
		appendEach(t, c, "small", 3, 1000)
		w.planAndRun(reasons)
		info, err := large.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, info.Tail, info.First)
		for _, why := range []string{"retired chain", "small: rewritten", "partly dead: rewritten", "no live entries", "replaced index", "old checkpoint"} {
			require.Contains(t, reasons, why)
		}
	})
}

// The same holds for a list that takes several gRPC messages, and for merged cuts.
func TestDryRunOfManyObjects(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		w.Config.GC.DeletesPerSec, w.Config.GC.CompactionBytesPerSec = -1, -1
		stop(t, w.p)
		w.p = start(t, w.World)
		appendEach(t, w.p.Client(), "a", 1100, 10)
		w.planAndRun(map[string]bool{})
		require.Less(t, len(w.mem.Keys("")), 30)
	})
}

// The same holds after random appends, trims, deletions and restarts.
func TestDryRunAfterRandomChanges(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		rnd := rand.New(rand.NewPCG(1, uint64(len(t.Name()))))
		for range 40 {
			c, name := w.p.Client(), fmt.Sprint("log", rnd.IntN(3))
			log := appendEach(t, c, name, rnd.IntN(12), 500)
			switch rnd.IntN(8) {
			case 0:
				require.NoError(t, c.Delete(t.Context(), name))
			case 1, 2:
				tail, err := log.Tail(t.Context())
				require.NoError(t, err)
				require.NoError(t, log.Trim(t.Context(), 1+wpd.LSN(rnd.Uint64N(uint64(tail)))))
			case 3:
				stop(t, w.p)
				w.p = start(t, w.World)
			case 4, 5:
				w.planAndRun(map[string]bool{})
			}
		}
	})
}

// Usage shows what a trim and a deletion release, and after a cycle the bucket is as much smaller.
func TestUsageBeforeAndAfterACycle(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		ctx, c := t.Context(), w.p.Client()
		a := appendEach(t, c, "a", 40, 10_000)
		appendEach(t, c, "b", 10, 10_000)
		appendEach(t, c, "gone", 10, 10_000)
		appendEach(t, c, "empty", 0, 0)
		require.NoError(t, a.Trim(ctx, 31))
		require.NoError(t, c.Delete(ctx, "gone"))
		usage := func(prefix string) wpd.Usage {
			objects, size := w.sizes()
			u, err := c.Usage(ctx, prefix)
			require.NoError(t, err)
			require.EqualValues(t, len(objects), u.Objects)
			require.InEpsilon(t, size, u.Bytes, 0.05)
			require.InEpsilon(t, 200_000, u.LiveBytes, 0.03)
			return u
		}

		before := usage("")
		require.Len(t, before.Logs, 3)
		la, lb := before.Logs[0], before.Logs[1]
		require.Equal(t, wpd.LogUsage{Name: "empty", ID: before.Logs[2].ID}, before.Logs[2])
		require.Equal(t, []uint64{40, 10}, []uint64{la.Objects, lb.Objects})
		require.InEpsilon(t, 100_000, la.LiveBytes, 0.03)
		require.InEpsilon(t, 300_000, la.ReclaimableBytes, 0.1)
		require.Less(t, lb.ReclaimableBytes, uint64(10_000), "only the headers of its fragments")
		require.InEpsilon(t, 400_000, before.ReclaimableBytes, 0.15)
		// All was appended within the shortest window, which is a minute.
		require.InDelta(t, 40*60, la.CreatesPerHour, 0.01)
		require.InDelta(t, 10*60, lb.CreatesPerHour, 0.01)
		require.GreaterOrEqual(t, before.Requests.Create, 60.0*60)

		_, err := c.Service().RunGC(ctx, logservice.EmptyingCycle)
		require.NoError(t, err)
		after := usage("b")
		require.Len(t, after.Logs, 1)
		require.Equal(t, wpd.Space{Bytes: lb.LiveBytes, LiveBytes: lb.LiveBytes, Objects: 1}, after.Logs[0].Space)
		require.Positive(t, after.Logs[0].CreatesPerHour, "its fragments are in a pack now")
		require.InEpsilon(t, before.Bytes-before.ReclaimableBytes, after.Bytes, 0.05)
		require.Zero(t, after.ReclaimableBytes+after.ReclaimableObjects)
		require.Positive(t, after.Requests.Delete)
	})
}

// A pause refuses cycles, outlasts a restart and allows a dry run. After it, a cycle that was
// only started is seen to end.
func TestGCPauseAndStatus(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		ctx := t.Context()
		appendEach(t, w.p.Client(), "a", 20, 100)
		require.NoError(t, w.p.Client().SetGCPaused(ctx, true))
		stop(t, w.p)
		w.p = start(t, w.World)
		c := w.p.Client()
		before, _ := w.sizes()
		_, err := c.RunGC(ctx)
		require.ErrorIs(t, err, wpd.ErrGCPaused)
		require.ErrorIs(t, c.StartGC(ctx), wpd.ErrGCPaused)
		plan, err := c.PlanGC(ctx, nil)
		require.NoError(t, err)
		require.GreaterOrEqual(t, plan.Objects, uint64(20))
		enough := errors.New("enough")
		_, err = c.PlanGC(ctx, func(wpd.Garbage) error { return enough })
		require.Equal(t, enough, err)
		after, _ := w.sizes()
		require.Equal(t, before, after)
		s, err := c.GCStatus(ctx)
		require.NoError(t, err)
		require.True(t, s.Paused && s.Pending && s.Collected.IsZero())

		require.NoError(t, c.SetGCPaused(ctx, false))
		held := w.faults.Add(blobtest.Fault{Kind: blobtest.Delete, Hang: true})
		for range 5 { // they do not pile up
			require.NoError(t, c.StartGC(ctx))
		}
		require.NoError(t, held.Wait(ctx, 1))
		s, err = c.GCStatus(ctx)
		require.NoError(t, err)
		require.True(t, s.Nodes[0].Running)
		held.Release()
		held.Remove()
		time.Sleep(5 * time.Second)
		s, err = c.GCStatus(ctx)
		require.NoError(t, err)
		require.Equal(t, []wpd.GCNode{{Name: "n1", Requests: s.Nodes[0].Requests}}, s.Nodes)
		require.False(t, s.Paused || s.Pending || s.Collected.IsZero())
		require.GreaterOrEqual(t, s.DeletedObjects, plan.Objects)
		require.Equal(t, w.mem.Keys("checkpoints/"), s.Checkpoints)
	})
}

// A cycle whose deletes are denied says why and what it did, and so does the status.
func TestGCReportsDeniedDeletes(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		ctx, c := t.Context(), w.p.Client()
		appendEach(t, c, "a", 20, 100)
		denied := w.faults.Add(blobtest.Fault{Kind: blobtest.Delete, Before: fs.ErrPermission})
		r, err := c.RunGC(ctx)
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.ErrorContains(t, err, "permission denied")
		require.Positive(t, r.Compactions)
		require.Zero(t, r.DeletedObjects)
		s, err := c.GCStatus(ctx)
		require.NoError(t, err)
		require.Contains(t, s.Nodes[0].LastError, "permission denied")

		denied.Remove()
		reasons := map[string]bool{}
		w.planAndRun(reasons)
		require.Contains(t, reasons, "compacted")
	})
}

// A cycle may take as long as it needs, and ends when its node closes.
func TestGCEndsOnlyWithTheNode(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		stop(t, w.p)
		w.Config.GC.DeletesPerSec = 1
		w.p = start(t, w.World)
		c := w.p.Client()
		appendEach(t, c, "a", 400, 10)
		ended := make(chan error, 1)
		go func() {
			_, err := c.RunGC(context.Background())
			ended <- err
		}()
		time.Sleep(5 * time.Minute)
		require.Empty(t, ended)
		require.NoError(t, w.p.Node.Close())
		require.ErrorContains(t, <-ended, "closed")
		left := len(w.mem.Keys("chains/"))
		require.True(t, 50 < left && left < 200, "%d objects are left", left)
	})
}

// A dry run and the usage name a compacted cut whose index is lost, and cover the rest.
func TestSurveyGoesPastALostIndex(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		ctx, c := t.Context(), w.p.Client()
		appendEach(t, c, "a", 5, 100)
		_, err := c.RunGC(ctx)
		require.NoError(t, err)
		appendEach(t, c, "b", 5, 100)
		for _, key := range w.mem.Keys("packs/") {
			if strings.Contains(key, "index") {
				require.True(t, w.mem.Lose(key))
			}
		}
		u, err := c.Usage(ctx, "b")
		require.NoError(t, err)
		require.EqualValues(t, 5, u.Logs[0].Objects)
		require.Contains(t, strings.Join(u.Skipped, "\n"), "neither copy of a compacted index")
	})
}

// Any node of a cluster answers for all, and names a node that is down.
func TestGCInACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) { c.GC.Interval = -1 }))
		appendEach(t, c.Client(), "a", 30, 100)
		other := (c.Writer("a") + 1) % 3
		if other == c.Leader() {
			other = (other + 1) % 3
		}
		asked := c.Dial(testcluster.ClientHost, other)
		u, err := asked.Usage(ctx, "")
		require.NoError(t, err)
		require.EqualValues(t, 30, u.Logs[0].Objects)
		require.Empty(t, u.Skipped)
		s, err := asked.GCStatus(ctx)
		require.NoError(t, err)
		require.Len(t, s.Nodes, 3)
		require.GreaterOrEqual(t, s.Nodes[c.Writer("a")].Requests.Create, 30.0*60)

		require.NoError(t, asked.SetGCPaused(ctx, true))
		_, err = c.Node((other + 1) % 3).Client().RunGC(ctx)
		require.ErrorIs(t, err, wpd.ErrGCPaused)
		require.NoError(t, asked.SetGCPaused(ctx, false))
		r, err := asked.RunGC(ctx)
		require.NoError(t, err)
		require.GreaterOrEqual(t, r.DeletedObjects, u.ReclaimableObjects)

		down := 3 - other - c.Leader()
		c.Kill(down)
		s, err = asked.GCStatus(ctx)
		require.NoError(t, err)
		require.Equal(t, r.DeletedObjects, s.DeletedObjects)
		for i, n := range s.Nodes {
			require.Equal(t, i == down, n.Unreachable != "", n)
		}
	})
}

func TestGCStatusShowsAFullDisk(t *testing.T) {
	gcWorlds(t, func(t *testing.T, w *gcWorld) {
		c := w.p.Client()
		writer, err := appendEach(t, c, "a", 1, 100).Writer(t.Context())
		require.NoError(t, err)
		isFull := func() bool {
			time.Sleep(3 * time.Second)
			s, err := c.GCStatus(t.Context())
			require.NoError(t, err)
			return s.Nodes[0].BucketFull
		}
		full := w.faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: syscall.ENOSPC})
		writer.AppendAsync(t.Context(), wpd.Entry{Data: []byte("waits")})
		require.True(t, isFull())
		require.ErrorContains(t, w.p.Node.Ready(t.Context()), "the bucket's disk is full")
		_, err = c.RunGC(t.Context())
		require.ErrorContains(t, err, "delete or trim logs")

		full.Remove()
		require.False(t, isFull())
		require.NoError(t, writer.Close())
	})
}

// The bucket repeats a refused create for ever, so a cycle or a checkpoint must give up to be seen as failing.
func TestRefusedCheckpointsAreReported(t *testing.T) {
	t.Parallel()
	inCleaning(t, -1, func(c *cleaning) {
		l := c.create("l", api.LogConfig{})
		l.put("a", "1")
		lastError := func() string {
			s, err := c.node.Client().GCStatus(c.Context())
			require.NoError(c, err)
			return s.Nodes[0].LastError
		}
		c.p.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
			return strings.HasPrefix(op.Key, checkpoint.InterimPrefix) || strings.HasPrefix(op.Key, checkpoint.PartsPrefix)
		}})
		_, err := l.log().Hold(c.Context(), "h", 1)
		require.NoError(c, err)
		ctx, cancel := context.WithTimeout(c.Context(), 6*time.Minute)
		defer cancel()
		_, err = c.node.Client().RunGC(ctx)
		require.ErrorContains(c, err, blobtest.ErrFault.Error())
		time.Sleep(10 * time.Second)
		require.Contains(c, lastError(), "holds, forks and settings are not in the bucket")

		c.p.Faults.Clear()
		time.Sleep(15 * time.Second)
		require.NotContains(c, lastError(), "holds")
		require.Contains(c, lastError(), blobtest.ErrFault.Error(), "of the cycle")
		c.gc()
		require.Empty(c, lastError())
	})
}

// wpd status is needed most when the cluster is in trouble.
func TestNodeTellsItsGCStatusWithoutAMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		a := adminAt(t, c, 0)
		c.Kill(1)
		c.Kill(2)
		s, err := a.GCStatus(t.Context())
		require.NoError(t, err)
		require.Len(t, s.GetNodes(), 1)
		require.Empty(t, s.GetNodes()[0].GetUnreachable())
	})
}
