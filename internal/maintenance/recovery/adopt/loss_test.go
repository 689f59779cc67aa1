package adopt

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/gc"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

// sealedChain saves metadata with a sealed chain. Fragment 1 has the attach record of log "a",
// fragments 2 to 7 have its LSNs 1 to 6, and object 8 is the seal. A cut ends after LSN 3.
func (w *world) sealedChain() fragment.Epoch {
	e := w.openChain("n1")
	id := w.logOn(e, "a", 3)
	w.cut(e)
	w.append(id, 3)
	w.seal(e)
	w.save()
	return e
}

func TestReportsLostEntries(t *testing.T) {
	lost := func(from, to fragment.LSN) LostRange { return LostRange{Name: "a", ID: 1, From: from, To: to} }
	for name, c := range map[string]struct {
		fragments []uint64
		want      []LostRange
	}{
		"nothing":            {nil, []LostRange{}},
		"no entry":           {[]uint64{1}, []LostRange{}},
		"the first":          {[]uint64{2}, []LostRange{lost(1, 2)}},
		"the last":           {[]uint64{7}, []LostRange{lost(6, 7)}},
		"two across the cut": {[]uint64{4, 5}, []LostRange{lost(3, 5)}},
		"two apart":          {[]uint64{3, 5}, []LostRange{lost(2, 3), lost(4, 5)}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				e := w.sealedChain()
				for _, n := range c.fragments {
					require.True(t, w.mem.Lose(fragment.ChainKey(e, n)))
				}
				require.Equal(t, c.want, w.recover().Lost)
			})
		})
	}
}

func TestStoreFailureIsNoLoss(t *testing.T) {
	for _, kind := range []blobtest.Kind{blobtest.List, blobtest.Read} {
		t.Run(string(kind), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.mem.Lose(fragment.ChainKey(w.sealedChain(), 3)) // so that the indexes are read
				in := w.input()
				w.faults.Add(blobtest.Fault{Kind: kind, Before: blobtest.ErrFault})
				_, _, err := Run(t.Context(), in)
				require.ErrorIs(t, err, blobtest.ErrFault)
			})
		})
	}
}

func TestCollectedFragmentsAreNoLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		id := w.Log(fsm.LogConfig{})
		w.Fragments(6, 100, id)
		w.Seal()
		preview := func() Input {
			in := Input{Bucket: w.Store, Cluster: clusterID, Incarnation: 2, Node: node("new"), Preview: true}
			var err error
			w.View(func(s *fsm.State) { in.Base, err = clone(s) })
			require.NoError(t, err)
			return in
		}
		outdated := preview()
		_, err := gc.New(gc.Config{Store: w.Store, Meta: w, Interval: time.Hour}).Collect(t.Context(), logservice.Cycle{})
		require.NoError(t, err)

		_, _, err = Run(t.Context(), outdated)
		require.ErrorIs(t, err, checkpoint.ErrStale)
		_, report, err := Run(t.Context(), preview())
		require.NoError(t, err)
		require.Empty(t, report.Lost)

		w.Mem.Lose(w.Mem.Keys(fragment.PacksPrefix())[0])
		_, report, err = Run(t.Context(), preview())
		require.NoError(t, err)
		require.Equal(t, []LostRange{{Name: "log1", ID: id, From: 1, To: 7}}, report.Lost)
	})
}

func TestLossInABaseIsReportedForItsLog(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		e := w.openChain("n1")
		id := w.create("a", fsm.LogConfig{Compaction: fragment.Compaction{Enabled: true}})
		w.attach(id, e, 4)
		base := w.must(fsm.NewCreateInternalLog(fsm.BasePrefix+"1/x", fsm.LogConfig{EntryBytesMax: 1000}, now())).Log.ID
		w.attach(base, e, 2) // in fragments 7 and 8
		l, _ := w.live.Log(id)
		w.must(fsm.NewSetBase(l, fragment.Base{Log: base, Directory: 2, Tail: 3, From: 1, Start: 1, To: 4}))
		w.seal(e)
		w.save()
		w.mem.Lose(fragment.ChainKey(e, 7))

		r := w.recover()
		require.Equal(t, []LostRange{{Name: "a", ID: id, From: 1, To: 4, Cleaned: true}}, r.Lost)
		require.Equal(t, 1, r.LogsTotal)
	})
}
