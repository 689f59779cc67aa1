package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// cursorWorld is a cluster in fake time with the log "orders", which has ten entries.
type cursorWorld struct {
	*testing.T
	*testcluster.Cluster
	ctx context.Context
	log *wpd.Log
}

func inCursorWorld(t *testing.T, nodes int, configure func(*node.Config), test func(w *cursorWorld)) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, nodes, testcluster.WithConfig(func(_ int, c *node.Config) {
			if c.Cluster.MovesPerSecond = -1; configure != nil {
				configure(c)
			}
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		w := &cursorWorld{T: t, Cluster: c, ctx: ctx}
		var err error
		w.log, err = c.Client().Create(ctx, "orders", wpd.LogConfig{})
		require.NoError(t, err)
		w.add(10)
		test(w)
	})
}

func (w *cursorWorld) add(n int) {
	w.Helper()
	writer, err := w.log.Writer(w.ctx)
	require.NoError(w, err)
	_, err = writer.AppendBatch(w.ctx, make([]wpd.Entry, n))
	require.NoError(w, errors.Join(err, writer.Close()))
}

// at returns the log as one node's own client has it.
func (w *cursorWorld) at(i int) *wpd.Log {
	w.Helper()
	log, err := w.Node(i).Client().Log(w.ctx, "orders")
	require.NoError(w, err)
	return log
}

func (w *cursorWorld) open(log *wpd.Log, name string) *wpd.CursorReader {
	w.Helper()
	r, err := log.CursorReader(w.ctx, name, wpd.Earliest)
	require.NoError(w, err)
	require.NoError(w, r.Close()) // it can still commit
	return r
}

func (w *cursorWorld) cursor(name string) wpd.Cursor {
	w.Helper()
	c, err := w.log.Cursor(w.ctx, name)
	require.NoError(w, err)
	return c
}

func (w *cursorWorld) info() wpd.LogInfo {
	w.Helper()
	info, err := w.log.Info(w.ctx)
	require.NoError(w, err)
	return info
}

func (w *cursorWorld) view(f func(*fsm.State)) {
	_, err := w.Node(w.Up()[0]).Client().GCStatus(w.ctx) // catches up
	require.NoError(w, err)
	node.MemberOf(w.Node(w.Up()[0]).Node()).View(f)
}

func (w *cursorWorld) raftIndex() (index uint64) {
	w.view(func(s *fsm.State) { index = s.AppliedIndex() })
	return index
}

// raftCommands counts the commands that a node has applied. The Raft index also counts empty
// entries, whose number depends on timing.
func (w *cursorWorld) raftCommands(registry *prometheus.Registry) (n uint64) {
	w.Helper()
	families, err := registry.Gather()
	require.NoError(w, err)
	for _, f := range families {
		if f.GetName() == "wpd_cluster_commits_total" {
			for _, m := range f.GetMetric() {
				n += uint64(m.GetCounter().GetValue())
			}
		}
	}
	require.Positive(w, n, "creating the log took a command")
	return n
}

const shardLog = "$cursors/01"

// moveShard has a node write the shard of the log.
func (w *cursorWorld) moveShard(to int) {
	w.Helper()
	w.Await("the move of the shard", func() bool { // others may not reach a restarted node yet
		_, err := w.Node(to).Node().MoveLog(w.ctx, shardLog, w.Node(to).Name)
		return err == nil
	})
}

func (w *cursorWorld) gc() {
	w.Helper()
	_, err := w.Client().RunGC(w.ctx)
	require.NoError(w, err)
}

func requireType[T error](t require.TestingT, err error) T {
	var x T
	require.ErrorAs(t, err, &x)
	return x
}

func TestReadCommitAndFence(t *testing.T) {
	inCursorWorld(t, 3, nil, func(w *cursorWorld) {
		_, err := w.log.Cursor(w.ctx, "billing")
		require.ErrorIs(w, err, wpd.ErrNotFound)
		for c, err := range w.log.Cursors(w.ctx) {
			w.Fatal("there is no cursor:", c, err)
		}
		w.view(func(s *fsm.State) { require.Equal(w, 1, s.LogCount(), "a look creates no log") })

		var old *wpd.CursorReader
		for i := range 3 {
			r, err := w.at(i).CursorReader(w.ctx, "billing", wpd.From(3))
			require.NoError(w, err)
			e, err := r.Next(w.ctx)
			require.NoError(w, err)
			require.EqualValues(w, 3+i, e.LSN)
			if old != nil {
				_ = requireType[*wpd.FencedError](w, old.CommitTo(w.ctx, 9))
			}
			require.NoError(w, r.Commit(w.ctx))
			require.NoError(w, r.CommitTo(w.ctx, 2), "a late commit changes nothing")
			_ = requireType[*wpd.BeyondTailError](w, r.CommitTo(w.ctx, 12))
			require.NoError(w, r.Close())
			old = r
		}
		c := w.cursor("billing")
		require.Equal(w, wpd.Cursor{Name: "billing", Next: 6, Lag: 5, Epoch: c.Epoch, Updated: c.Updated}, c)

		_, err = w.log.SetCursor(w.ctx, "billing", wpd.Last(8))
		require.NoError(w, err)
		_ = requireType[*wpd.FencedError](w, old.Commit(w.ctx))
		require.NoError(w, w.log.Trim(w.ctx, 5))
		_, err = w.log.CursorReader(w.ctx, "billing", wpd.Earliest)
		require.Equal(w, &wpd.TrimmedError{LSN: 3, First: 5}, requireType[*wpd.TrimmedError](w, err))
		require.True(w, w.cursor("billing").Trimmed)
		_, err = w.log.HoldCursor(w.ctx, "billing", true)
		_ = requireType[*wpd.TrimmedError](w, err)

		require.NoError(w, w.log.DeleteCursor(w.ctx, "billing"))
		require.ErrorIs(w, old.Commit(w.ctx), wpd.ErrNotFound)
		w.open(w.log, "billing")
		_ = requireType[*wpd.FencedError](w, old.Commit(w.ctx))

		for _, name := range []string{"", "a/b", ".a", "ü", "a\n", strings.Repeat("x", 129)} {
			_, err := w.log.SetCursor(w.ctx, name, wpd.Tail)
			require.ErrorIs(w, err, wpd.ErrInvalid, name)
		}

		require.NoError(w, w.Client().Delete(w.ctx, "orders"))
		_, err = w.log.Cursor(w.ctx, "billing")
		require.ErrorIs(w, err, wpd.ErrDeleted)
		w.log, err = w.Client().Create(w.ctx, "orders", wpd.LogConfig{})
		require.NoError(w, err)
		_, err = w.log.Cursor(w.ctx, "billing")
		require.ErrorIs(w, err, wpd.ErrNotFound)
	})
}

// The shard's writer fails after it has stored a commit and before it has answered, or before
// its create arrives. The one call of the client outlasts the take-over.
func TestCommitAcrossTakeover(t *testing.T) {
	for name, fault := range map[string]blobtest.Fault{"stored": {After: blobtest.ErrFault}, "late": {Late: true}} {
		for _, pause := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", paused: ", pause), func(t *testing.T) {
				inCursorWorld(t, 3, nil, func(w *cursorWorld) {
					r := w.open(w.at(0), "billing")
					_, err := w.Node(0).Node().MoveLog(w.ctx, "orders", "n1")
					require.NoError(w, err)
					w.moveShard(1)
					require.NoError(w, r.CommitTo(w.ctx, 2))

					fault.Kind, fault.Prefix = blobtest.Create, "chains/"
					rule := w.Node(1).Faults.Add(fault)
					w.Node(1).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Before: blobtest.ErrFault})
					done := make(chan error, 1)
					go func() { done <- r.CommitTo(w.ctx, 5) }()
					w.Await("the create of the commit", func() bool { return rule.Hits() > 0 })
					require.Empty(w, done)
					if pause {
						w.Pause(1)
					} else {
						w.Kill(1)
					}
					require.NoError(w, <-done)
					require.EqualValues(w, 5, w.cursor("billing").Next)

					newer := w.open(w.at(2), "billing")
					require.NoError(w, newer.CommitTo(w.ctx, 7))
					rule.Release()
					if w.Node(1).Faults.Clear(); pause {
						w.Resume(1)
					} else {
						w.Start(1)
					}
					w.AwaitReady()
					w.moveShard(1) // its table may be old
					_ = requireType[*wpd.FencedError](w, r.CommitTo(w.ctx, 9))
					require.EqualValues(w, 7, w.cursor("billing").Next)
				})
			})
		}
	}
}

func TestHoldFollowsTheSlowestCursor(t *testing.T) {
	inCursorWorld(t, 3, nil, func(w *cursorWorld) {
		slow, fast := w.open(w.log, "slow"), w.open(w.log, "fast")
		w.open(w.log, "no-hold")
		for _, name := range []string{"slow", "fast"} {
			_, err := w.log.HoldCursor(w.ctx, name, true)
			require.NoError(w, err)
		}
		require.NoError(w, w.log.Configure(w.ctx, func(c *wpd.LogConfig) { c.RetentionAge = time.Second }))
		time.Sleep(2 * time.Second)
		first := func() wpd.LSN {
			w.gc()
			return w.info().First
		}
		require.EqualValues(w, 1, first())
		require.NoError(w, errors.Join(slow.CommitTo(w.ctx, 3), fast.CommitTo(w.ctx, 8)))
		require.EqualValues(w, 3, first())
		require.Len(w, w.info().Holds, 1)
		_ = requireType[*wpd.HeldError](w, w.Client().Delete(w.ctx, "orders"))

		require.NoError(w, w.log.DeleteCursor(w.ctx, "slow"))
		require.EqualValues(w, 8, w.info().Holds[0].From)
		_, err := w.log.SetCursor(w.ctx, "fast", wpd.From(4))
		require.NoError(w, err)
		_ = requireType[*wpd.HeldError](w, w.log.Trim(w.ctx, 5))
		require.EqualValues(w, 4, first())

		_, err = w.log.HoldCursor(w.ctx, "fast", false)
		require.NoError(w, err)
		require.Empty(w, w.info().Holds)
		require.EqualValues(w, 11, first())
	})
}

func TestShardIsTrimmedAndThenIdle(t *testing.T) {
	inCursorWorld(t, 1, func(c *node.Config) {
		c.GC.Interval, c.GC.CompactionDelay, c.Log.CutAge = 5*time.Second, time.Second, 5*time.Second
	}, func(w *cursorWorld) {
		w.add(200)
		w.open(w.log, "quiet")
		r := w.open(w.log, "busy")
		_, err := w.log.HoldCursor(w.ctx, "busy", true)
		require.NoError(w, err)
		for lsn := range wpd.LSN(100) {
			require.NoError(w, r.CommitTo(w.ctx, lsn+2))
		}
		time.Sleep(time.Minute)
		w.view(func(s *fsm.State) {
			l, _ := s.LogByName(shardLog)
			require.Greater(w, l.First, wpd.LSN(64))
		})
		index, creates := w.raftIndex(), w.Node(0).Faults.Count(blobtest.Create)
		time.Sleep(time.Minute)
		require.Equal(w, index, w.raftIndex())
		require.Equal(w, creates, w.Node(0).Faults.Count(blobtest.Create))

		w.Kill(0)
		w.Start(0)
		require.EqualValues(w, 101, w.cursor("busy").Next)
		require.EqualValues(w, 1, w.cursor("quiet").Next)
		require.NoError(w, r.CommitTo(w.ctx, 102), "the epoch has lasted too")
	})
}

// Each cursor commits once a second. All are on one log, so they load a single shard. The
// request budget pays for about 16 creates a second.
func TestRaftCommitsDoNotRiseWithCursors(t *testing.T) {
	seconds := testenv.Pick(5, 300)
	commits := map[int]uint64{}
	for _, n := range []int{50, 1000} {
		registry := prometheus.NewRegistry()
		configure := func(c *node.Config) {
			c.Registerer = registry
			c.RequestBudget = 250
			c.Jobs = jobs.Held()
		}
		inCursorWorld(t, 1, configure, func(w *cursorWorld) {
			w.add(seconds)
			log, readers := w.at(0), make([]*wpd.CursorReader, n)
			var all sync.WaitGroup
			for i := range readers {
				all.Go(func() { readers[i] = w.open(log, fmt.Sprint("c", i)) })
			}
			all.Wait()
			before, creates, began := w.raftCommands(registry), w.Node(0).Faults.Count(blobtest.Create), time.Now()
			for i, r := range readers {
				all.Go(func() {
					for s := range seconds {
						time.Sleep(time.Until(began.Add(time.Duration(s)*time.Second + time.Duration(i)*time.Second/time.Duration(n))))
						assert.NoError(w, r.CommitTo(w.ctx, wpd.LSN(s+2)))
					}
				})
			}
			all.Wait()
			require.Less(w, time.Since(began), time.Duration(seconds+1)*time.Second, "the commits keep up")
			commits[n], creates = w.raftCommands(registry)-before, w.Node(0).Faults.Count(blobtest.Create)-creates
			w.Logf("%d cursors, %d s: %d Raft commits, %d creates", n, seconds, commits[n], creates)
			require.Less(w, creates, 20*seconds+130)

			listed := 0
			for c, err := range w.log.Cursors(w.ctx) {
				require.NoError(w, err)
				require.EqualValues(w, seconds+1, c.Next)
				listed++
			}
			require.Equal(w, n, listed)

			_, err := w.log.SetCursor(w.ctx, "late", wpd.Earliest)
			require.NoError(w, err)
			families, err := registry.Gather()
			require.NoError(w, err)
			lags, used := map[string]float64{}, map[string]float64{}
			for _, f := range families {
				for _, m := range f.GetMetric() {
					if f.GetName() == "wpd_cursor_lag_entries" {
						lags[m.GetLabel()[1].GetValue()+" "+m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
					} else if f.GetName() == "wpd_limit_used_ratio" {
						used[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
					}
				}
			}
			require.Equal(w, float64(n+1)/10_000, used["log_cursors"])
			require.Equal(w, float64(n+1)/40_000, used["shard_cursors"])
			require.Len(w, lags, min(n+1, 100))
			require.EqualValues(w, 10+seconds, lags["orders late"])
		})
	}
	require.LessOrEqual(t, commits[1000], commits[50])
}

func TestRepeatedCommitCostsNoCreate(t *testing.T) {
	inCursorWorld(t, 1, func(c *node.Config) { c.Jobs = jobs.Held() }, func(w *cursorWorld) {
		r, err := w.log.CursorReader(w.ctx, "billing", wpd.Earliest)
		require.NoError(w, err)
		createsOfCommit := func() int {
			before := w.Node(0).Faults.Count(blobtest.Create)
			require.NoError(w, r.CommitTo(w.ctx, 5))
			return w.Node(0).Faults.Count(blobtest.Create) - before
		}
		require.Positive(w, createsOfCommit())
		require.Zero(w, createsOfCommit())
		require.NoError(w, r.Close())
	})
}
