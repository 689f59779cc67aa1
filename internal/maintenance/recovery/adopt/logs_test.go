package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// The metadata were saved in the middle of a handover.
func TestOnlyTheNextStayCanContradictADetach(t *testing.T) {
	detached := &fsm.Log{First: 1, Extents: []fsm.Extent{{Attachment: 1, First: 1, End: 5}}}
	contradicted := func(stays ...offline.FoundStay) bool { return contradicted(detached, stays) }
	second := offline.FoundStay{Attachment: 2, First: 5, End: 9}
	third := offline.FoundStay{Attachment: 3, First: 9, End: 12}
	require.False(t, contradicted(second, third))
	require.True(t, contradicted(third), "LSNs 5 to 8 lie in no stay")
	require.True(t, contradicted(offline.FoundStay{Attachment: 1, First: 1, End: 6}, second))
}

func TestDeletedLogsStayDeleted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		remove := func(id fragment.LogID) {
			w.detach(id)
			w.must(fsm.NewDeleteLog(id))
		}
		known := w.logOn(e, "reused", 1)
		remove(w.logOn(e, "early", 1))
		w.save()
		remove(known)
		remove(w.logOn(e, "reused", 1))
		w.logOn(e, "reused", 1)

		r := w.recover()
		require.Equal(t, []string{"reused"}, r.logNames())
		require.Equal(t, []string{"4/1"}, r.entries["reused"])
		require.ElementsMatch(t, []DroppedLog{
			{Name: "reused", ID: 1, Reason: "was deleted since: log 4 has its name"},
			{Name: "early", ID: 2, Reason: "was deleted before the metadata were saved"},
			{Name: "reused", ID: 3, Reason: "was deleted: log 4 has its name"},
		}, r.Dropped)
		require.Empty(t, r.Conflicts)
	})
}

func TestFencesExclusiveWriters(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		exclusive := func(e fragment.Epoch, name string) fragment.LogID {
			id := w.logOn(e, name, 1)
			w.must(fsm.NewOpenExclusive(id, w.lastExtent(id).Attachment, 1))
			return id
		}
		sealed, open := w.openChain("n1"), w.openChain("n2")
		exclusive(sealed, "idle")
		w.seal(sealed)
		exclusive(open, "known")
		w.logOn(open, "shared", 1)
		w.save()
		adopted := exclusive(open, "adopted")
		w.detach(adopted)
		w.attach(adopted, open, 1) // this record has the generation

		r := w.recover()
		for _, name := range []string{"idle", "known", "adopted"} {
			require.EqualValues(t, 1+generationsSkipped, r.log(name).Generation, name)
		}
		require.Zero(t, r.log("shared").Generation)
		require.Equal(t, 3, r.Fenced)
	})
}

func TestKeepsTermsOf64Bits(t *testing.T) {
	const saved, newest uint64 = 1 << 40, 1<<60 + 3
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		take := func(id fragment.LogID, term uint64) {
			l, _ := w.live.Log(id)
			open := fsm.NewOpenExclusive(id, l.Attachment, fsm.NextGeneration(l.Generation, 1<<32-1))
			open.GetOpenExclusive().Term64 = term
			w.must(open)
			w.detach(id)
		}
		idle, known, damaged := w.logOn(e, "idle", 1), w.logOn(e, "known", 1), w.logOn(e, "damaged", 1)
		for _, id := range []fragment.LogID{idle, known, damaged} {
			take(id, saved)
			w.attach(id, e, 1)
		}
		w.save()
		adopted := w.logOn(e, "adopted", 1)
		for _, id := range []fragment.LogID{known, adopted} {
			take(id, newest)
			w.attach(id, e, 0)
		}
		take(damaged, newest)
		w.must(fsm.NewAttach(damaged, e, w.written[damaged]+1, w.lastExtent(damaged).Attachment, false)) // without its record
		w.append(damaged, 1)

		r := w.recover()
		for name, term := range map[string]uint64{"idle": saved, "known": newest, "adopted": newest, "damaged": saved} {
			require.Equal(t, term, r.log(name).Term(), name)
		}
		require.Len(t, r.Conflicts, 1)
		require.Contains(t, r.Conflicts[0], "log damaged (3): the record of its newest term is lost")
	})
}

func TestAdoptsATrimOnlyUpToAHold(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		free, held := w.logOn(e, "free", 4), w.logOn(e, "held", 4)
		w.must(fsm.NewSetHold(held, "export", 2))
		w.save()
		w.must(fsm.NewReleaseHold(held, "export"))
		for _, id := range []fragment.LogID{free, held} {
			w.must(fsm.NewTrim(id, 4, 5))
			w.detach(id)
			w.attach(id, e, 0)
		}

		r := w.recover()
		require.Equal(t, map[string][]string{"free": {"1/4"}, "held": {"2/2", "2/3", "2/4"}}, r.entries)
		require.Empty(t, r.Conflicts)
	})
}

// The base comes from a Raft log whose last entry was never committed.
func TestBucketOverrulesTheBase(t *testing.T) {
	t.Run("attach", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			e := w.openChain("n1")
			a, b := w.create("a", fsm.LogConfig{}), w.create("b", fsm.LogConfig{})
			w.save()
			apply(t, w.base, fsm.NewAttach(a, e, 1, 0, false))
			w.attach(b, e, 1)

			r := w.recover()
			require.Empty(t, r.log("a").AllExtents())
			require.Equal(t, map[string][]string{"b": {"2/1"}}, r.entries)
			require.Equal(t, []string{"log a (1): attachment 1 does not belong to it according to the bucket, and is removed"}, r.Conflicts)
			require.True(t, r.state.Collection().Paused)
		})
	})
	t.Run("detach", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			id := w.logOn(w.openChain("n1"), "a", 1)
			w.must(fsm.NewSetHold(id, "export", 1))
			w.save()
			apply(t, w.base, fsm.NewDetach(id, 1, 2))
			w.append(id, 1)

			r := w.recover()
			require.Equal(t, []string{"1/1", "1/2"}, r.entries["a"])
			require.Equal(t, []api.Hold{{Name: "export", From: 1}}, r.log("a").Holds)
			require.Equal(t, []string{"log a (1): the bucket contradicts the metadata, and counts"}, r.Conflicts)
			require.True(t, r.CollectionPaused)
		})
	})
}

func TestLogWithoutAnAttachRecordGetsAName(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.logOn(w.openChain("n1"), "a", 2)
		in := w.input()
		in.Found.Chains[0].Stays[0].Attached = nil
		r := w.run(in)
		require.Equal(t, []RecoveredLog{{Name: "recovered-1", ID: 1, State: logAdopted, First: 1, Tail: 3}}, r.Logs)
		require.Len(t, r.Conflicts, 1)
	})
}

// A log must not lose entries to a compaction by key that was turned off.
func TestAdoptsALaterCompactionSetting(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		id := w.create("a", fsm.LogConfig{Compaction: fragment.Compaction{Enabled: true}})
		w.attach(id, e, 1)
		w.save()
		w.must(fsm.NewConfigureLog(id, 1, fsm.LogConfig{EntryBytesMax: 1000}))
		w.detach(id)
		w.attach(id, e, 1)
		require.Zero(t, w.recover().log("a").Config.Compaction)
	})
}

func TestDeletesABaseThatNoLogUses(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		w.logOn(e, "a", 1)
		w.save()
		base := w.must(fsm.NewCreateInternalLog(fsm.BasePrefix+"1/x", fsm.LogConfig{EntryBytesMax: 1000}, now())).Log.ID
		w.attach(base, e, 2)

		r := w.recover()
		require.Equal(t, []string{"a"}, r.logNames())
		require.Len(t, r.Logs, 1)
		require.Empty(t, r.Conflicts)
	})
}

func TestAdoptsAFork(t *testing.T) {
	// The fork shares LSNs 1 and 2 on the first chain, and 3 on the second.
	fork := func(w *world) {
		first, second := w.openChain("n1"), w.openChain("n2")
		source := w.logOn(first, "source", 2)
		w.detach(source)
		w.attach(source, second, 2)
		create := fsm.NewCreateLog("fork", fsm.LogConfig{EntryBytesMax: 1000}, now())
		id := w.must(fsm.NewForkLog(create.GetCreateLog(), source, 4, now())).Log.ID
		w.written[id] = 3
		w.attach(id, second, 1)
	}
	t.Run("whole", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			fork(w)
			r := w.recover()
			require.Equal(t, []string{"1/1", "1/2", "1/3", "2/4"}, r.entries["fork"])
			require.Empty(t, r.Conflicts)
		})
	})
	t.Run("a shared chain is gone", func(t *testing.T) {
		inWorld(t, func(t *testing.T, w *world) {
			fork(w)
			for _, key := range w.mem.Keys(fragment.ChainPrefix(1)) {
				w.mem.Lose(key)
			}
			r := w.recover()
			require.Equal(t, []string{"1/3", "2/4"}, r.entries["fork"])
			require.Equal(t, []string{"log fork (2): chain 1 is gone, and with it entries before LSN 3 that the log shared with log 1"}, r.Conflicts)
		})
	})
}
