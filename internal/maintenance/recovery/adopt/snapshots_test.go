package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// snapshot commits a snapshot of two chunks on a chain.
func (w *world) snapshot(id fragment.LogID, e fragment.Epoch, next fragment.LSN, trim bool) fsm.LogSnapshot {
	data := w.must(fsm.NewBeginSnapshot(id, 0, next, now())).Log.ID
	w.attach(data, e, 2)
	x := fsm.LogSnapshot{Data: data, Next: next, KeepFrom: next, Bytes: 6, Chunks: 2}
	w.must(fsm.NewCommitSnapshot(id, 0, x, 1, trim))
	return x
}

// reattach writes an attach record, which has the log's trim point.
func (w *world) reattach(id fragment.LogID, e fragment.Epoch) {
	w.detach(id)
	w.attach(id, e, 1)
}

func TestTrimIsUndoneWithItsSnapshot(t *testing.T) {
	for _, saved := range []string{"nothing", "the log", "the first snapshot", "all"} {
		t.Run(saved, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				var want []fsm.LogSnapshot
				step := func(name string, snapshots ...fsm.LogSnapshot) {
					if name == saved {
						w.save()
						want = snapshots
					}
				}
				e := w.openChain("n1")
				id := w.logOn(e, "a", 4)
				step("the log")
				step("the first snapshot", w.snapshot(id, e, 2, true))
				second := w.snapshot(id, e, 4, true)
				w.reattach(id, e)
				fork := w.must(fsm.NewForkLog(fsm.NewCreateLog("b", fsm.LogConfig{EntryBytesMax: 1000}, now()).GetCreateLog(), id, 5, 0)).Log.ID
				w.written[fork] = 4
				w.attach(fork, e, 1)
				step("all", second)

				r := w.recover()
				first := fragment.LSN(1)
				if want != nil {
					first = want[0].Next
				}
				for _, name := range []string{"a", "b"} {
					require.Equal(t, want, r.log(name).Snapshots, name)
					require.Equal(t, first, r.log(name).Start(), name)
				}
				require.Equal(t, []string{"1/1", "1/2", "1/3", "1/4", "1/5"}[first-1:], r.entries["a"])
				require.Equal(t, []string{"1/1", "1/2", "1/3", "1/4", "4/5"}[first-1:], r.entries["b"])
				require.Len(t, r.logNames(), 2+len(want))
				require.Equal(t, 2, r.LogsTotal)
				require.Empty(t, r.Conflicts)
				require.Equal(t, saved == "all", len(r.Dropped) == 0, "the report names the snapshots that are undone")
				level := fsm.FeatureLevel // of the saved metadata
				if saved == "nothing" {
					level = fsm.LevelServed
				}
				require.Equal(t, level, r.FeatureLevel)
			})
		})
	}
}

func TestSnapshotsInAnIncompleteBucket(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		ahead, short := w.logOn(e, "ahead", 2), w.logOn(e, "short", 2)
		w.snapshot(ahead, e, 4, false) // as if the copy lacked entry 3
		data := w.must(fsm.NewBeginSnapshot(short, 0, 3, now())).Log
		w.attach(data.ID, e, 1)
		w.must(fsm.NewCommitSnapshot(short, 0, fsm.LogSnapshot{Data: data.ID, Next: 3, KeepFrom: 3, Bytes: 6, Chunks: 2}, 1, true))
		w.save()

		r := w.recover()
		require.Empty(t, r.log("ahead").Snapshots)
		require.Len(t, r.Conflicts, 1)
		require.Equal(t, []LostRange{{Name: data.Name, ID: data.ID, From: 2, To: 3}}, r.Lost)
	})
}
