package collect_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

const epoch = chaintest.Epoch

func state(t *testing.T, w *chaintest.World) *fsm.State {
	var b bytes.Buffer
	require.NoError(t, w.Snapshot(t.Context(), &b))
	s, err := fsm.Restore(&b, nil)
	require.NoError(t, err)
	return s
}

func sweep(t *testing.T, w *chaintest.World, s *fsm.State) (collect.Result, error) {
	return collect.Sweep(t.Context(), w.Store, s, func(context.Context) error { return nil })
}

func compactAll(t *testing.T, w *chaintest.World) {
	_, err := compaction.New(compaction.Config{Store: w.Store, Meta: w}).Chain(t.Context(), epoch, true)
	require.NoError(t, err)
}

// put stores a well-formed object without slices in the chain.
func put(w *chaintest.World, kind fragment.Kind, n uint64) string {
	d := &fragment.Directory{}
	if kind != fragment.KindFragment {
		d.Seal = &fragment.Seal{Node: "n2-b", Boot: 1}
	}
	o := fragment.Encode(fragment.Head{Kind: kind, Epoch: epoch, N: n, Cluster: fragment.ClusterID{1}}, d)
	w.Mem.Put(fragment.ChainKey(epoch, n), bytes.Join(o.Parts, nil))
	return fragment.ChainKey(epoch, n)
}

// Of a retired chain only the objects stay that stop a paused writer, and what cannot be told from them.
func TestOpeningGapsAndSealsStay(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	w.Fragments(6, 100, a)
	require.True(t, w.Mem.Lose(fragment.ChainKey(epoch, 2)))
	w.Seal() // puts a gap at 2, and the seal at 7
	w.Mem.Put(fragment.ChainKey(epoch, 4), []byte("damaged"))
	put(w, fragment.KindFragment, 8)
	w.Must(fsm.NewDeleteLog(a))
	w.Must(fsm.NewRetireChains([]fragment.Epoch{epoch}))
	before := w.Bytes("")
	r, err := sweep(t, w, state(t, w))
	require.NoError(t, err)
	require.Equal(t, collect.Result{Objects: 6, Bytes: uint64(before - w.Bytes(""))}, r)
	var want []string
	for _, n := range []uint64{0, 2, 4, 7} {
		want = append(want, fragment.ChainKey(epoch, n))
	}
	require.Equal(t, want, w.Mem.Keys(""))
}

// A state says nothing about what was made after it.
func TestOnlyWhatTheStateShowsDeadGoes(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	for range 2 {
		w.Fragments(3, 100, a)
		w.Cut()
	}
	job := w.Must(fsm.NewBeginCompaction(epoch, 1, 4, 0)).Job
	old := state(t, w)
	w.Mem.Put(fragment.PackKey(epoch, job, 1), []byte("of the job under way"))
	w.Fragments(3, 100, a)
	w.Seal()
	compactAll(t, w)
	foreign := []string{
		fragment.ChainKey(9, 1), fragment.PackKey(9, job, 1), fragment.IndexKey(9, 1, 2, 3),
		fragment.PackKey(epoch, fragment.Job{Incarnation: 2, Index: 1}, 1), checkpoint.ID{Incarnation: 2, Index: 1}.Key(),
		"packs/notes.txt", "index/notes.txt", "chains/notes.txt", "checkpoints/notes.txt", "notes.txt",
	}
	for _, key := range foreign {
		w.Mem.Put(key, []byte("x"))
	}
	r, err := sweep(t, w, old)
	require.NoError(t, err)
	require.Zero(t, r)

	r, err = sweep(t, w, state(t, w))
	require.NoError(t, err)
	require.EqualValues(t, 9+2+1, r.Objects, "the fragments, the indexes of two cuts, and the abandoned pack")
	require.Subset(t, w.Mem.Keys(""), foreign)
	w.RequireWhole()

	again := put(w, fragment.KindFragment, 2)
	_, err = sweep(t, w, state(t, w))
	require.NoError(t, err)
	require.NotContains(t, w.Mem.Keys(""), again, "a fragment that a paused writer created again")
}

func TestNothingGoesWithoutTheIndex(t *testing.T) {
	w := chaintest.New(t)
	w.Fragments(3, 100, w.Log(fsm.LogConfig{}))
	w.Seal()
	compactAll(t, w)
	for _, key := range w.Mem.Keys("packs/")[1:] {
		require.True(t, w.Mem.Lose(key))
	}
	orphan := put(w, fragment.KindFragment, 5)
	r, err := sweep(t, w, state(t, w))
	_, ok := errors.AsType[*collect.IndexError](err)
	require.True(t, ok, "%v", err)
	require.EqualValues(t, 1, r.Objects)
	require.NotContains(t, w.Mem.Keys(""), orphan)
}

// Objects that the store refuses to delete hold up no others, and are not all tried.
func TestLockedObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		w.Fragments(200, 10, w.Log(fsm.LogConfig{}))
		w.Cut()
		w.Seal()
		compactAll(t, w)
		tried := make(map[string]bool)
		w.Faults.Add(blobtest.Fault{Kind: blobtest.Delete, Prefix: "chains/", Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
			tried[op.Key] = true
			return true
		}})
		r, err := sweep(t, w, state(t, w))
		require.ErrorIs(t, err, blobtest.ErrFault)
		require.EqualValues(t, 1, r.Objects, "the index of the cut")
		require.Less(t, len(tried), 100)
	})
}

// Dead objects that cannot be read hold up no others, and go once they can be.
func TestUnreadableObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		w.Fragments(200, 10, w.Log(fsm.LogConfig{}))
		w.Seal()
		compactAll(t, w)
		bad := w.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "chains/", Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
			return op.Key <= fragment.ChainKey(epoch, 40)
		}})
		s := state(t, w)
		plan, err := gc.Survey(t.Context(), gc.SurveySource{Store: w.Store, State: s, Copied: checkpoint.Of(s)}, func(api.Garbage) error { return nil })
		require.NoError(t, err)
		require.EqualValues(t, 160, plan.Objects)
		require.Len(t, plan.Skipped, 40)

		var c collect.Collector
		r, err := c.Sweep(t.Context(), w.Store, s, false, func(context.Context) error { return nil })
		require.ErrorIs(t, err, blobtest.ErrFault)
		require.ErrorContains(t, err, "40 dead objects cannot be read, and are kept, among them: read chains/")
		require.EqualValues(t, 160, r.Objects)

		bad.Remove()
		r, err = c.Sweep(t.Context(), w.Store, s, false, func(context.Context) error { return nil })
		require.NoError(t, err)
		require.EqualValues(t, 40, r.Objects)
		w.RequireWhole()
	})
}

// A collector skips an unchanged chain for a day, reads a gap once, and deletes by no remembered index.
func TestRepeatedSweeps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		w.Fragments(6, 100, w.Log(fsm.LogConfig{}))
		w.Seal()
		compactAll(t, w)
		gap := put(w, fragment.KindGap, 3)
		var c collect.Collector
		again := func(all bool) error {
			_, err := c.Sweep(t.Context(), w.Store, state(t, w), all, func(context.Context) error { return nil })
			return err
		}
		require.NoError(t, again(false))
		reads := w.Faults.Count(blobtest.Read)
		require.NoError(t, again(true))
		require.Equal(t, reads, w.Faults.Count(blobtest.Read))

		late := put(w, fragment.KindFragment, 2)
		require.NoError(t, again(false))
		require.Contains(t, w.Mem.Keys(""), late)
		time.Sleep(24 * time.Hour)
		require.NoError(t, again(false))
		require.NotContains(t, w.Mem.Keys(""), late)

		put(w, fragment.KindFragment, 2)
		for _, key := range w.Mem.Keys("packs/")[1:] {
			require.True(t, w.Mem.Lose(key))
		}
		require.ErrorAs(t, again(true), new(*collect.IndexError))
		require.Subset(t, w.Mem.Keys(""), []string{gap, late})
	})
}

// A search for strays stops between two chains, and the next sweeps go on with it.
func TestSearchGoesOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		defer collect.SetSearchKeys(1)()
		w := chaintest.New(t)
		w.Fragments(6, 100, w.Log(fsm.LogConfig{}))
		w.Seal()
		compactAll(t, w)
		var c collect.Collector
		again := func() uint64 {
			r, err := c.Sweep(t.Context(), w.Store, state(t, w), false, func(context.Context) error { return nil })
			require.NoError(t, err)
			return r.Objects
		}
		require.EqualValues(t, 6, again())
		put(w, fragment.KindFragment, 2)
		w.Mem.Put(fragment.PackKey(epoch, fragment.Job{Incarnation: 1, Index: 1}, 1), []byte("of an abandoned job"))
		time.Sleep(24 * time.Hour)
		require.Equal(t, []uint64{1, 0, 1}, []uint64{again(), again(), again()}, "chains, indexes, packs")

		put(w, fragment.KindFragment, 2)
		require.Zero(t, again(), "the search has ended")
		w.RequireWhole()
	})
}

// A search finds records in collected keys. Its reads do not grow with the fences, of which each start leaves one.
func TestSearchAmongFences(t *testing.T) {
	const fences = 3 * collect.SearchRecords
	w := chaintest.New(t)
	for range fences + 2 {
		w.Must(fsm.NewBeginCollection())
	}
	s := state(t, w)
	record := func(index uint64, fence bool) string {
		id := checkpoint.ID{Incarnation: s.Cluster().Incarnation, Index: index}
		r := metalog.Record{Head: metalog.Head{ID: id, Fence: fence, Cluster: s.Cluster().ID}, Commands: [][]byte{{0}}}
		w.Mem.Put(metalog.Key(id), r.Encode())
		return metalog.Key(id)
	}
	oldest := record(1, false)
	var stay []string
	for i := range uint64(fences) {
		stay = append(stay, record(2+i, true))
	}
	recent := record(s.AppliedIndex(), false)
	stay = append(stay, record(s.AppliedIndex()+1, false))

	var c collect.Collector
	c.Resume(s)
	reads := w.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: metalog.Prefix})
	search := func() {
		before := reads.Hits()
		_, err := c.Sweep(t.Context(), w.Store, s, true, func(context.Context) error { return nil })
		require.NoError(t, err)
		require.LessOrEqual(t, reads.Hits()-before, collect.SearchRecords)
	}
	search()
	require.NotContains(t, w.Mem.Keys(metalog.Prefix), recent)
	require.Contains(t, w.Mem.Keys(metalog.Prefix), oldest)
	for range 4 {
		search()
	}
	require.Equal(t, stay, w.Mem.Keys(metalog.Prefix))
	require.Equal(t, fences+2, reads.Hits(), "each one was read once")
}

// A paused owner could commit in the key of a fence, so no change of one byte may make the collector delete it.
func TestDamagedFenceStays(t *testing.T) {
	w := chaintest.New(t)
	s := state(t, w)
	head := metalog.Head{ID: checkpoint.Of(s), Cluster: s.Cluster().ID}
	key := metalog.Key(head.ID)
	deletable := func(object []byte) bool {
		w.Mem.Put(key, object)
		_, deletable, err := collect.Inspect(t.Context(), w.Store, head.Cluster, key)
		require.NoError(t, err)
		return deletable
	}
	for _, size := range []int{200, 1 << 20} {
		require.True(t, deletable((&metalog.Record{Head: head, Commands: [][]byte{make([]byte, size)}}).Encode()))
	}
	head.Fence = true
	fence := (&metalog.Record{Head: head, Commands: [][]byte{make([]byte, 200)}}).Encode()
	for i := range fence {
		for change := range 256 {
			damaged := bytes.Clone(fence)
			damaged[i] ^= byte(change)
			require.False(t, deletable(damaged), "byte %d is %d", i, damaged[i])
		}
	}
}
