package keycompact

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

func TestWhenANewLogIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		pass       Pass
		compaction fragment.Compaction
		settings   map[string]string
		large      bool
		after      time.Duration
	}{
		"few bytes wait for six intervals":  {after: 6 * interval},
		"a MiB waits only for readers":      {large: true, after: time.Minute},
		"segment.bytes lowers the MiB":      {settings: map[string]string{"segment.bytes": "10"}, after: time.Minute},
		"segment.ms lowers both waits":      {settings: map[string]string{"segment.ms": "10000"}, after: 10 * time.Second},
		"large segments raise nothing":      {settings: map[string]string{"segment.ms": "604800000"}, after: 6 * interval},
		"the maximum lag lowers both waits": {compaction: fragment.Compaction{MaxLag: micros(time.Second)}, after: time.Second},
		"the minimum lag":                   {compaction: fragment.Compaction{MinLag: micros(time.Hour)}, after: time.Hour},
		"the minimum lag of an eager pass":  {pass: eager, compaction: fragment.Compaction{MinLag: micros(time.Second)}, after: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, c.compaction, func(w *world) {
				w.settings = c.settings
				w.append("a=1 a=2")
				if c.large {
					w.appendValues("a a", smallBytes/2)
				}
				w.requireDueAfter(c.pass, c.after)
			})
		})
	}
}

func TestDirtyRatioMakesALogDue(t *testing.T) {
	// The base has 9 values. The counts are of the new values that make the share just too small, and large enough.
	for ratio, counts := range map[float64][2]int{0: {8, 10}, 0.2: {2, 3}, 0.7: {19, 23}} {
		for _, pass := range []Pass{background, eager} {
			inWorld(t, fragment.Compaction{DirtyRatio: ratio}, func(w *world) {
				w.appendValues("a b c d e f g h i", 10_000)
				w.run(eager)
				values := 0
				for wantRuns, count := range counts {
					for ; values < count; values++ {
						w.appendValues("a", 10_000)
					}
					time.Sleep(time.Hour)
					require.EqualValues(w, wantRuns, w.run(pass).Logs, "ratio %v, %d new values, %+v", ratio, values, pass)
				}
			})
		}
	}
}

func TestMaximumLagOverridesTheDirtyRatio(t *testing.T) {
	inWorld(t, fragment.Compaction{MaxLag: micros(time.Hour)}, func(w *world) {
		w.appendValues("a b", 10_000)
		w.run(eager)
		time.Sleep(10 * time.Minute)
		w.append("a=1")
		w.requireDueAfter(background, time.Hour)
	})
}

// An entry behind the end must replace none before it: it may yet be lost or aborted, or a reader was promised both.
func TestWhereACleaningEnds(t *testing.T) {
	const upToThree, all = "2:a=2 3:a=3 4:a=4", "4:a=4"
	for name, c := range map[string]struct {
		pass    Pass
		prepare func(w *world)
		want    string
	}{
		"at the tail":            {background, func(*world) {}, all},
		"at a hold":              {eager, func(w *world) { w.do(fsm.NewSetHold(w.id, "h", 3)) }, upToThree},
		"at an open transaction": {eager, func(w *world) { w.node.unstable = 3 }, upToThree},
		"at the bucket's tail":   {background, func(w *world) { w.node.notUploaded = 3 }, upToThree},
		"after an eager upload":  {eager, func(w *world) { w.node.notUploaded = 3 }, all},
		"at the minimum lag": {background, func(w *world) {
			w.configure(func(c *fragment.Compaction) { c.MinLag = micros(90 * time.Minute) })
		}, upToThree},
		"a hold on all": {eager, func(w *world) { w.do(fsm.NewSetHold(w.id, "h", 1)) }, "1:a=1 " + upToThree},
		"turned off":    {eager, func(w *world) { w.configure(func(c *fragment.Compaction) { c.Enabled = false }) }, "1:a=1 " + upToThree},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, anyDirt, func(w *world) {
				for _, batch := range []string{"a=1 a=2", "a=3 a=4"} {
					w.append(batch)
					time.Sleep(time.Hour)
				}
				c.prepare(w)
				w.run(c.pass)
				w.requireEntries(c.want)
			})
		})
	}
}

func TestBackgroundRewritesABaseWithoutAppends(t *testing.T) {
	t.Run("for expired tombstones", func(t *testing.T) {
		inWorld(t, fragment.Compaction{}, func(w *world) {
			w.append("!a b=1")
			w.run(eager)
			w.requireDueAfter(background, 24*time.Hour)
			w.requireEntries("2:b=1")
		})
	})
	t.Run("for trimmed entries", func(t *testing.T) {
		inWorld(t, fragment.Compaction{}, func(w *world) {
			w.append("a=1 b=1")
			w.run(eager)
			w.trim(2)
			w.requireDueAfter(background, interval)
			require.EqualValues(w, 1, w.log().Base.Entries)
		})
	})
}

func TestIdleLogCostsNoRead(t *testing.T) {
	inWorld(t, fragment.Compaction{}, func(w *world) {
		w.appendValues("a b", 10_000)
		w.run(eager)
		w.append("a=1") // too little
		time.Sleep(time.Hour)
		w.run(background)

		var steps []step
		w.node.before = func(s step, _ fragment.LogID) error {
			steps = append(steps, s)
			return nil
		}
		time.Sleep(time.Hour)
		w.run(background)
		require.Equal(w, []step{stepTail}, steps)
	})
}

// Each log is visited after it has changed, and when it is due. A full look then finds nothing more to do.
func TestIdleLogsAreNotVisited(t *testing.T) {
	const logs = 100
	inWorld(t, fragment.Compaction{}, func(w *world) {
		for i := range logs {
			w.id = w.create(fmt.Sprint("idle", i), fragment.Compaction{Enabled: true}, myChain)
			w.append("a=1 a=2")
		}
		var visits atomic.Int64
		w.node.before = func(s step, _ fragment.LogID) error {
			if s == stepTail {
				visits.Add(1)
			}
			return nil
		}
		require.Zero(w, w.run(background).Logs)
		time.Sleep(6 * interval)
		require.EqualValues(w, logs, w.run(background).Logs)
		w.run(background) // their records have changed

		visits.Store(0)
		time.Sleep(30 * 24 * time.Hour)
		w.run(background)
		require.Zero(w, visits.Load())
		w.append("a=3")
		w.run(background)
		require.EqualValues(w, 1, visits.Load())

		time.Sleep(6 * interval)
		w.run(background)
		w.startCleaner(8<<20, "")
		require.Zero(w, w.run(background).Logs)
	})
}
