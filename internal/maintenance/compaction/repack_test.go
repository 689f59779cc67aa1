package compaction_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const epoch = chaintest.Epoch

func newCompactor(w *chaintest.World) *compaction.Compactor {
	return compaction.New(compaction.Config{Store: w.Store, Meta: w, Delay: time.Hour})
}

// pass compacts the chain, deletes all garbage, and checks that every log is whole.
func pass(t *testing.T, w *chaintest.World, c *compaction.Compactor, eager bool) compaction.Stats {
	t.Helper()
	stats, err := c.Chain(t.Context(), epoch, eager)
	require.NoError(t, err)
	sweep(t, w)
	w.RequireWhole()
	return stats
}

func sweep(t *testing.T, w *chaintest.World) {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, w.Snapshot(t.Context(), &b))
	s, err := fsm.Restore(&b, nil)
	require.NoError(t, err)
	_, err = collect.Sweep(t.Context(), w.Store, s, func(context.Context) error { return nil })
	require.NoError(t, err)
}

// smallFragments returns a sealed chain of two logs in 12 shared fragments, in two cuts and a rest.
func smallFragments(t *testing.T) (w *chaintest.World, a, b fragment.LogID) {
	w = chaintest.New(t)
	a, b = w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{})
	for range 2 {
		w.Fragments(4, 100, a, b)
		w.Cut()
	}
	w.Fragments(4, 100, a, b)
	w.Seal()
	return w, a, b
}

func index(t *testing.T, w *chaintest.World, c fragment.Cut) *fragment.Index {
	x, err := segment.ReadIndex(t.Context(), w.Store, segment.Chain{Epoch: epoch}, []fragment.Cut{{From: c.From, To: c.To, Index: c.Index}})
	require.NoError(t, err)
	return x
}

func TestSmallFragmentsBecomeOnePack(t *testing.T) {
	w, a, _ := smallFragments(t)
	states := index(t, w, w.Chain().Compactable()[2]).States
	stats := pass(t, w, newCompactor(w), false)
	require.EqualValues(t, 1, stats.Packs)
	require.Len(t, w.Chain().Cuts, 1)
	require.Equal(t, states, index(t, w, w.Chain().Cuts[0]).States, "producer positions")
	require.Equal(t, []string{fragment.ChainKey(epoch, 0), fragment.ChainKey(epoch, 13)}, w.Mem.Keys("chains/"), "the opening and the seal")
	require.Equal(t, []string{w.Chain().Seal.Index.Key}, w.Mem.Keys("index/"))
	_, _, slices := w.Read(a)
	require.Equal(t, 1, slices)
}

// A log that alternates between large and small fragments has several slices in one pack.
func TestLargeFragmentsStayWhereTheyAre(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	for range 3 {
		w.Fragments(2, 100, a)
		w.Append(a, 2, 600<<10)
		w.Flush()
	}
	w.Seal()
	stats := pass(t, w, newCompactor(w), true)
	require.EqualValues(t, 1, stats.Packs)
	require.Less(t, stats.WrittenBytes, uint64(8<<10))
	require.Len(t, w.Mem.Keys("chains/"), 2+3)

	w.Trim(a, 9)
	require.Less(t, pass(t, w, newCompactor(w), false).WrittenBytes, uint64(4<<10))
	require.Len(t, w.Mem.Keys("chains/"), 2+1)
}

func TestOpenChainWaitsAndThenIsQuiet(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		a := w.Log(fsm.LogConfig{})
		for range 3 {
			w.Fragments(4, 100, a)
			w.Cut()
		}
		c := newCompactor(w)
		require.Zero(t, pass(t, w, c, false).Jobs)
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, pass(t, w, c, false).Jobs)
		cuts := w.Chain().Cuts
		require.Equal(t, []bool{true, false}, []bool{cuts[0].Compacted(), cuts[1].Compacted()}, "the last cut stays")

		require.Zero(t, pass(t, w, c, false).Jobs)
		requests := w.Faults.Count(blobtest.Read) + w.Faults.Count(blobtest.Create)
		time.Sleep(100 * time.Hour)
		_, err := c.Chain(t.Context(), epoch, false)
		require.NoError(t, err)
		require.Equal(t, requests, w.Faults.Count(blobtest.Read)+w.Faults.Count(blobtest.Create))
	})
}

func TestSparsePacks(t *testing.T) {
	for name, c := range map[string]struct {
		config    fsm.LogConfig
		trim      fragment.LSN // of 100 entries
		eager     bool
		rewritten bool
	}{
		"mostly live":                      {trim: 40},
		"mostly dead":                      {trim: 60, rewritten: true},
		"a fifth dead, asked for":          {trim: 21, eager: true, rewritten: true},
		"a twentieth dead, asked for":      {trim: 6, eager: true, rewritten: true},
		"nothing dead, asked for":          {trim: 1, eager: true},
		"the rest expires soon":            {trim: 60, config: fsm.LogConfig{RetentionAge: 3600e6}},
		"the rest expires soon, asked for": {trim: 60, config: fsm.LogConfig{RetentionAge: 3600e6}, eager: true, rewritten: true},
		"the rest expires in a month":      {trim: 60, config: fsm.LogConfig{RetentionAge: 30 * 24 * 3600e6}, rewritten: true},
		"a size limit that does not trim":  {trim: 60, config: fsm.LogConfig{RetentionBytes: 1 << 30}, rewritten: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := chaintest.New(t)
			a := w.Log(c.config)
			w.Fragments(100, 1000, a)
			w.Seal()
			pass(t, w, newCompactor(w), false)
			before := w.Bytes("packs/")
			w.Trim(a, c.trim)
			require.Equal(t, c.rewritten, pass(t, w, newCompactor(w), c.eager).Jobs > 0)
			require.Equal(t, c.rewritten, w.Bytes("packs/") < before)
		})
	}
}

// A batch is never split, so trimming most of one frees nothing. It must not be copied again and again.
func TestTrimInsideABatchIsNotCopied(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	w.Append(a, 100, 100)
	w.Flush()
	w.Seal()
	c := newCompactor(w)
	pass(t, w, c, true)
	w.Trim(a, 90)
	stats := pass(t, w, c, true)
	require.NotZero(t, stats.ReadBytes, "the estimate calls it sparse")
	require.Zero(t, stats.WrittenBytes)
	w.Must(fsm.NewCreateLog("other", fsm.LogConfig{EntryBytesMax: 1}, 1))
	require.Zero(t, pass(t, w, c, false), "it is not read again either")
}

// A trickle gives one tiny pack per job. Cuts and packs stay few, and a byte is copied about three times.
func TestTrickleStaysBounded(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	c := newCompactor(w)
	var read uint64
	for range 70 {
		w.Fragments(1, 10<<10, a)
		w.Cut()
		stats, err := c.Chain(t.Context(), epoch, true)
		require.NoError(t, err)
		read += stats.ReadBytes
		require.LessOrEqual(t, len(w.Chain().Cuts), 2)
	}
	pass(t, w, c, true)
	require.Less(t, len(w.Mem.Keys("packs/")), 12)
	require.Less(t, read, uint64(3.5*70*(10<<10+200)))
}

func TestDamagedFragmentIsKeptUntilItIsRestored(t *testing.T) {
	w, a, _ := smallFragments(t)
	key := fragment.ChainKey(epoch, 3)
	whole, _ := w.Mem.Object(key)
	damaged := bytes.Clone(whole)
	damaged[fragment.HeadLen+110] ^= 1
	w.Mem.Put(key, damaged)
	c := newCompactor(w)
	_, err := c.Chain(t.Context(), epoch, false)
	require.NoError(t, err)
	sweep(t, w)
	_, lost, _ := w.Read(a)
	require.Len(t, lost, 1)
	require.Equal(t, [2]fragment.LSN{3, 4}, [2]fragment.LSN{lost[0].From, lost[0].To})
	require.Contains(t, w.Mem.Keys("chains/"), key)

	w.Mem.Put(key, whole)
	pass(t, w, c, true)
	require.NotContains(t, w.Mem.Keys("chains/"), key)
}

func TestLostIndexes(t *testing.T) {
	w, _, _ := smallFragments(t)
	first := w.Chain().Cuts[0]
	fragment2, _ := w.Mem.Object(fragment.ChainKey(epoch, 2))
	require.True(t, w.Mem.Lose(first.Index.Key))
	require.True(t, w.Mem.Lose(fragment.ChainKey(epoch, 2)))
	_, err := newCompactor(w).Chain(t.Context(), epoch, true)
	require.ErrorIs(t, err, fragment.ErrCorrupt, "a loss that may be temporary is not made permanent")
	require.ErrorContains(t, err, "data loss: ", "wpd gc run takes its exit code from that")
	require.Equal(t, first, w.Chain().Cuts[0])
	require.True(t, w.Chain().Cuts[1].Compacted(), "the other cuts are compacted all the same")

	w.Mem.Put(fragment.ChainKey(epoch, 2), fragment2)
	pass(t, w, newCompactor(w), true)
	require.Len(t, w.Chain().Cuts, 1)
	require.True(t, w.Mem.Lose(w.Chain().Cuts[0].Index.Key))
	w.RequireWhole() // by the second copy
}

// More than fits into memory goes through a file, or else through several jobs.
func TestScratchSpace(t *testing.T) {
	for name, bytes := range map[string]int64{"file": 1 << 30, "full disk": 0} {
		t.Run(name, func(t *testing.T) {
			w := chaintest.New(t)
			w.Fragments(45, 200<<10, w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{}))
			w.Seal()
			dir := t.TempDir()
			c := compaction.New(compaction.Config{Store: w.Store, Meta: w, Scratch: func() (string, int64) { return dir, bytes }})
			stats := pass(t, w, c, false)
			require.Equal(t, bytes == 0, stats.Jobs > 1)
			require.Len(t, w.Mem.Keys("chains/"), 2)
			require.Less(t, stats.WrittenBytes, uint64(90*201<<10), "each byte is copied once")
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

// atStep calls f once, before the n-th request or command from now on. It returns a function
// that removes the hooks, and says whether f was called.
func atStep(w *chaintest.World, n int, f func()) (reached func() bool) {
	steps := make(chan int, 1)
	steps <- 0
	step := func() {
		i := <-steps + 1
		if steps <- i; i == n {
			f()
		}
	}
	w.Faults.Hook(func(context.Context, blobtest.Op) error { step(); return nil })
	w.BeforePropose = func(*fsmpb.Command) error { step(); return nil }
	return func() bool {
		w.Faults.Hook(nil)
		w.BeforePropose = nil
		return <-steps >= n
	}
}

// A compactor dies before each of its steps in turn. The next one finishes the work, and the
// collector removes what the first has left.
func TestCompactorDiesAtEveryStep(t *testing.T) {
	for n, died := 1, true; died; n++ {
		w, a, _ := smallFragments(t)
		w.Trim(a, 3)
		ctx, kill := context.WithCancel(t.Context())
		reached := atStep(w, n, kill)
		_, err := newCompactor(w).Chain(ctx, epoch, true)
		kill()
		if died = reached(); !died {
			require.NoError(t, err)
			require.Greater(t, n, 20, "steps")
		}
		sweep(t, w)
		w.RequireWhole()
		pass(t, w, newCompactor(w), true)
		require.Len(t, w.Mem.Keys("packs/"), 3, "step %d: one pack, and the index twice", n)
	}
}

// A compactor is paused before each of its steps in turn. Meanwhile a log is trimmed, and
// another compactor and the collector run. Then the first goes on, with its job abandoned and
// its inputs deleted.
func TestPausedCompactorResumes(t *testing.T) {
	overtaken := 0
	for n, paused := 1, true; paused; n++ {
		bubble.Test(t, func(t *testing.T) {
			w, a, _ := smallFragments(t)
			reached := atStep(w, n, func() {
				w.Trim(a, 7)
				_, err := newCompactor(w).Chain(t.Context(), epoch, true)
				require.NoError(t, err)
				sweep(t, w)
			})
			_, err := newCompactor(w).Chain(t.Context(), epoch, true)
			if _, ok := errors.AsType[*fsm.CompactionError](err); ok {
				overtaken++
			} else {
				require.NoError(t, err, "step %d", n)
			}
			paused = reached()
			sweep(t, w)
			w.RequireWhole()
			require.Len(t, w.Mem.Keys("packs/"), 3, "step %d", n)
		})
	}
	require.Greater(t, overtaken, 15)
}

// cutOff is the metadata of a node that cannot reach the leader.
type cutOff struct{ *chaintest.World }

var errNoLeader = errors.New("no leader")

func (cutOff) Confirm(context.Context) error { return errNoLeader }

// Only current metadata tell a lost object from one that another node has collected.
func TestCutOffNodeReportsNoDamage(t *testing.T) {
	for _, prefix := range []string{"chains/", ""} { // the fragments; the indexes too
		bubble.Test(t, func(t *testing.T) {
			w, _, _ := smallFragments(t)
			for _, key := range w.Mem.Keys(prefix) {
				require.True(t, w.Mem.Lose(key))
			}
			var said strings.Builder
			c := compaction.Config{Store: w.Store, Meta: cutOff{w}, Logger: slog.New(slog.NewTextHandler(&said, nil))}
			_, err := compaction.New(c).Chain(t.Context(), epoch, true)
			require.ErrorIs(t, err, errNoLeader)
			require.NotErrorIs(t, err, fragment.ErrCorrupt)
			require.Empty(t, said.String())

			c.Meta = w
			_, err = compaction.New(c).Chain(t.Context(), epoch, true)
			require.Regexp(t, "cannot read|damaged or missing", fmt.Sprint(err, said.String()))
		})
	}
}

// Random appends, trims, deletions and passes never change what is read, and an eager pass
// leaves little that is dead.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(testenv.Pick(10, 200)) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := chaintest.New(t)
		logs := []fragment.LogID{w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{RetentionBytes: 1}), w.Log(fsm.LogConfig{})}
		c := newCompactor(w)
		for range 12 {
			for range 1 + r.IntN(4) {
				for range 1 + r.IntN(3) {
					w.Append(logs[r.IntN(len(logs))], 1+r.IntN(3), []int{0, 10, 1000, 400 << 10}[r.IntN(4)])
				}
				w.Flush()
			}
			w.Cut()
			switch i := r.IntN(len(logs)); r.IntN(6) {
			case 0:
				w.Must(fsm.NewDeleteLog(logs[i]))
				logs[i] = w.Log(fsm.LogConfig{})
			case 1, 2, 3:
				w.Trim(logs[i], 1+fragment.LSN(r.Uint64N(uint64(w.Tail(logs[i])))))
			}
			pass(t, w, c, r.IntN(2) == 0)
		}
		w.Seal()
		for _, id := range logs {
			w.Trim(id, w.Tail(id))
		}
		pass(t, w, c, false)
		require.Len(t, w.Mem.Keys(""), 5, "seed %d: opening, seal, its index, and a compacted index twice", seed)
	}
}
