package e2e

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
)

func withoutCycles(c *node.Config) { c.GC.Interval = -1 }

func (w *world) keys(prefix string) (all []string) {
	for key, err := range w.bucket().List(w.Context(), prefix, "") {
		require.NoError(w, err)
		all = append(all, key)
	}
	return all
}

func (w *world) infos() map[string]wpd.LogInfo {
	all := map[string]wpd.LogInfo{}
	for info, err := range w.Node(0).Client().Logs(w.Context(), "") {
		require.NoError(w, err)
		all[info.Name] = info
	}
	return all
}

func (w *world) hold(log *wpd.Log, name string, from wpd.LSN) {
	require.NoError(w, errorOf(log.Hold(w.Context(), name, from)))
}

// protections are changes that keep data, each with the check that a recovery has it.
var protections = map[string]struct {
	change func(*world, *wpd.Log)
	check  func(*world)
}{
	"settings": {
		func(w *world, log *wpd.Log) {
			require.NoError(w, log.Configure(w.Context(), func(c *wpd.LogConfig) { c.RetentionAge = 0 }))
		},
		func(w *world) { require.Zero(w, w.infos()["a"].Config.RetentionAge) },
	},
	"hold": {
		func(w *world, log *wpd.Log) { w.hold(log, "h", 1) },
		func(w *world) { require.Equal(w, []wpd.Hold{{Name: "h", From: 1}}, w.infos()["a"].Holds) },
	},
	"fork": {
		func(w *world, log *wpd.Log) {
			require.NoError(w, errorOf(log.Fork(w.Context(), "fork", wpd.ForkOptions{})))
		},
		func(w *world) { require.Contains(w, w.infos(), "fork") },
	},
}

func (w *world) limitedLog() *wpd.Log {
	log := w.create("a", wpd.LogConfig{RetentionAge: time.Hour})
	w.append(log)
	return log
}

func TestStopSavesMetadata(t *testing.T) {
	oneByOne := func(w *world) {
		for _, i := range w.All() {
			w.Stop(i)
		}
	}
	together := func(w *world) {
		var wg sync.WaitGroup
		for _, i := range w.All() {
			wg.Go(func() { assert.NoError(w, w.Node(i).Stop()) })
		}
		wg.Wait()
	}
	for name, c := range map[string]struct {
		nodes int
		stop  func(*world)
	}{"one node": {1, oneByOne}, "one by one": {3, oneByOne}, "together": {3, together}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c.nodes, nil, func(w *world) {
				log := w.limitedLog()
				for _, p := range protections {
					p.change(w, log)
				}
				w.create("empty", wpd.LogConfig{})
				c.stop(w)
				require.NotEmpty(w, w.keys(checkpoint.Prefix))
				w.Wipe(0)
				w.recoverWhole(node.RecoverConfig{})
				for _, p := range protections {
					p.check(w)
				}
				require.Contains(w, w.infos(), "empty")
			})
		})
	}
}

func TestStopSaysThatMetadataAreNotSaved(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.CloseTimeout = 10 * time.Second }, func(w *world) {
		fault := w.Node(0).Faults.Add(blobtest.Fault{Prefix: checkpoint.PartsPrefix, Hang: true})
		began := time.Now()
		require.ErrorContains(w, w.Node(0).Stop(), "may be only in the data directories")
		require.LessOrEqual(w, time.Since(began), 10*time.Second)
		require.Positive(w, fault.Hits())
	})
}

func TestRestartsLeaveFewCheckpoints(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		for range 10 {
			w.Stop(0)
			w.Start(0)
		}
		require.Len(w, w.keys(checkpoint.Prefix), 8)
		require.Len(w, w.keys(checkpoint.PartsPrefix), 8)
	})
}

func TestProtectionIsSavedWithinSeconds(t *testing.T) {
	for name, p := range protections {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, withoutCycles, func(w *world) {
				log := w.limitedLog()
				w.gc()
				p.change(w, log)
				time.Sleep(3 * time.Second)
				require.NotEmpty(w, w.keys(checkpoint.InterimPrefix))
				w.loseAll()
				w.recoverWhole(node.RecoverConfig{})
				p.check(w)
				require.Empty(w, w.keys(checkpoint.InterimPrefix), "they were collected")
			})
		})
	}
}

func TestNextLeaderSavesProtection(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		leader := w.Leader()
		fault := w.Node(leader).Faults.Add(blobtest.Fault{Prefix: checkpoint.InterimPrefix, Hang: true})
		protections["hold"].change(w, w.limitedLog())
		require.NoError(w, fault.Wait(w.Context(), 1))
		w.Kill(leader)
		fault.Remove()
		time.Sleep(10 * time.Second)
		w.Kill(w.Up()...)
		w.Wipe(0)
		w.recoverWhole(node.RecoverConfig{})
		protections["hold"].check(w)
	})
}

func TestDamagedInterimCheckpointIsSkipped(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.limitedLog()
		w.gc()
		w.loseAll()
		id := checkpoint.ID{Incarnation: 1, Index: 100}
		require.NoError(w, checkpoint.Interim(w.bucket()).Create(w.Context(), id.Key(), []byte("x")))
		verified, err := offline.Verify(w.Context(), w.bucket(), offline.VerifyOptions{})
		require.NoError(w, err)
		require.Len(w, verified.Problems, 1)
		require.Equal(w, checkpoint.InterimPrefix+id.Key(), verified.Problems[0].Object)
		require.Contains(w, w.recoverWhole(node.RecoverConfig{}).BaseReason, "skipped under interim/")
	})
}

func TestFrequentChangesCostLittle(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, withoutCycles, func(w *world) {
		log := w.limitedLog()
		// checkpoints moves a hold for 20 s, and returns how many were written.
		checkpoints := func(to func(i wpd.LSN) wpd.LSN) int {
			before := w.Node(0).Faults.Count(blobtest.Create)
			for i := range wpd.LSN(100) {
				w.hold(log, "h", to(i))
				time.Sleep(200 * time.Millisecond)
			}
			time.Sleep(3 * time.Second)
			return (w.Node(0).Faults.Count(blobtest.Create) - before) / 2
		}
		for range 100 {
			w.append(log)
		}
		require.Equal(w, 1, checkpoints(func(i wpd.LSN) wpd.LSN { return 1 + i }), "only its creation is urgent")
		require.InDelta(w, 10, checkpoints(func(i wpd.LSN) wpd.LSN { return 100 - i }), 1)
		require.Len(w, w.keys(checkpoint.InterimPrefix), 2*2)
		require.NoError(w, checkpoint.CheckFresh(w.Context(), w.bucket(), checkpoint.ID{}), "no backup starts over")
	})
}
