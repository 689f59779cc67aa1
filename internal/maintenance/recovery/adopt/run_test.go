package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/streams"
)

// outgrowTheBase saves the metadata. Then one log grows, one moves to a new node's chain, and one is created there.
func (w *world) outgrowTheBase() {
	first := w.openChain("n1")
	stays := w.logOn(first, "stays", 1)
	moves := w.logOn(first, "moves", 1)
	w.cut(first)
	w.save()

	w.append(stays, 1)
	w.append(moves, 1)
	w.cut(first)
	w.append(stays, 1)
	second := w.openChain("n2")
	w.detach(moves)
	w.attach(moves, second, 2)
	w.cut(second)
	w.logOn(second, "new", 1)
}

func TestAdoptsWhatTheBucketHoldsBeyondTheBase(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.outgrowTheBase()
		index := w.base.AppliedIndex()
		in := w.input()
		in.Boots = map[string]uint64{"n1": 1, "n2": 1}
		r := w.run(in)

		require.Equal(t, map[string][]string{
			"stays": {"1/1", "1/2", "1/3"}, "moves": {"2/1", "2/2", "2/3", "2/4"}, "new": {"3/1"},
		}, r.entries)
		require.Equal(t, &Report{
			Cluster: clusterID.String(), Incarnation: 2, Node: "new", Identity: "new", RaftIndex: index, FeatureLevel: fsm.FeatureLevel,
			Chains: 2, ChainsAdopted: 1, ChainsSealed: 2, LogsTotal: 3, Removed: []string{"n1", "n2"},
			Logs: []RecoveredLog{
				{Name: "moves", ID: 2, State: logMoved, First: 1, Tail: 5},
				{Name: "new", ID: 3, State: logAdopted, First: 1, Tail: 2},
				{Name: "stays", ID: 1, State: logKnown, First: 1, Tail: 4},
			},
			Dropped: []DroppedLog{}, Conflicts: []string{}, Lost: []LostRange{}, SetBack: []SetBack{},
		}, r.Report)
		for was := range w.live.Chains() {
			c, _ := r.state.Chain(was.Epoch)
			require.Equal(t, was.Node, c.Node)
			require.Equal(t, was.Cuts, c.Cuts)
			require.Equal(t, in.Found.Seals[was.Epoch], c.Seal)
		}
		for was := range w.live.Logs("") {
			require.Equal(t, was.AllExtents(), r.log(was.Name).AllExtents())
		}
		for n := range r.state.Nodes() {
			require.Equal(t, n.Identity != "new", n.Removed, n.Identity)
		}
		require.Equal(t, index, w.base.AppliedIndex(), "the base has changed")
	})
}

func TestPreviewTellsTheResultAndWritesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.outgrowTheBase()
		creates := w.faults.Count(blobtest.Create)
		preview := w.run(w.preview())
		require.Equal(t, creates, w.faults.Count(blobtest.Create))
		result := w.recover()
		require.Equal(t, result.Report, preview.Report)
		require.Equal(t, result.entries, preview.entries)
	})
}

func TestRebuildsLogsFromTheBucketAlone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first, second := w.openChain("n1"), w.openChain("n2")
		config := fsm.LogConfig{
			EntryBytesMax: 1000, Attributes: streams.Attributes{ContentType: "text/plain"}.String(),
			Compaction: fragment.Compaction{Enabled: true},
		}
		id := w.create("a", config)
		w.attach(id, first, 3)
		w.must(fsm.NewTrim(id, 3, 4))
		w.detach(id)
		w.attach(id, second, 1)

		in := w.input()
		in.Fresh = true
		r := w.run(in)
		require.Equal(t, []string{"1/3", "1/4"}, r.entries["a"])
		require.Equal(t, config, r.log("a").Config)
		require.Zero(t, r.RaftIndex)
		require.True(t, r.TrashWindowReset)
		require.Empty(t, r.Conflicts)
	})
}

// The lost cluster may have assigned numbers that left no trace, so the new ones begin well above all known ones.
func TestNumbersAreNotUsedAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.outgrowTheBase()
		in := w.input()
		requireAboveLive := func(s *fsm.State) {
			t.Helper()
			require.Equal(t, w.live.HighestEpoch()+epochsSkipped, s.HighestEpoch())
			require.Equal(t, w.live.HighestLog()+logsSkipped, s.HighestLog())
			require.Equal(t, w.live.HighestAttachment()+attachmentsSkipped, s.HighestAttachment())
		}
		requireAboveLive(w.run(in).state)

		w.logOn(w.openChain("n3"), "local", 0)
		in.Local = w.live
		in.RaftIndex = 1000
		in.Incarnation = 4
		s := w.run(in).state
		requireAboveLive(s)
		require.Greater(t, s.AppliedIndex(), in.RaftIndex)
		require.EqualValues(t, 4, s.Cluster().Incarnation)
	})
}

func TestRefusesWhatItCannotAdopt(t *testing.T) {
	for reason, change := range map[string]func(*Found){
		"chain 2 is not sealed":       func(f *Found) { delete(f.Seals, 2) },
		"by boot 7 of node n1":        func(f *Found) { f.Chains[0].Opening.Boot = 7 },
		"by boot 1 of node elsewhere": func(f *Found) { f.Chains[0].Opening.Node = "elsewhere" },
	} {
		t.Run(reason, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.outgrowTheBase()
				in := w.input()
				change(&in.Found)
				_, _, err := Run(t.Context(), in)
				require.ErrorContains(t, err, reason)
			})
		})
	}
}

func TestEndsAtALevelThatNodesServe(t *testing.T) {
	for recorded, want := range map[uint64]uint64{0: fsm.LevelServed, 7: fsm.LevelServed, fsm.FeatureLevel: fsm.FeatureLevel} {
		inWorld(t, func(t *testing.T, w *world) {
			w.logOn(w.openChain("n1"), "a", 1)
			in := w.input()
			require.Less(t, in.Base.Cluster().Feature, fsm.LevelTrash)
			in.Found.Chains[0].Level = recorded
			r := w.run(in)
			require.Equal(t, want, r.FeatureLevel)
			require.NotZero(t, r.state.TrashWindow())
			require.Empty(t, r.Conflicts)
		})
	}
}
