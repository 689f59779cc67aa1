package collect_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// waiveAll is a collect.Waiver of every loss, or of none.
type waiveAll bool

func (w waiveAll) WaivesIndex(fragment.Epoch, string) bool      { return bool(w) }
func (w waiveAll) WaivesRow(fragment.Epoch, chainmeta.Row) bool { return bool(w) }

func reviewOf(w *chaintest.World) collect.Review {
	s := w.CopyState()
	return collect.Review{Store: w.Store, State: s, Latest: s, Waiver: waiveAll(false)}
}

func firstLoss(t *testing.T, r collect.Review) string {
	t.Helper()
	lost, err := r.FirstLoss(t.Context(), r.Store, collect.Garbage(t.Context(), r.Store, r.State))
	require.NoError(t, err)
	return lost
}

func TestReviewFindsABaseInCutsAndInTheTail(t *testing.T) {
	for cut := range 4 { // how many of the base's three fragments are in a cut
		bubble.Test(t, func(t *testing.T) {
			w := chaintest.New(t)
			table := w.Log(fsm.LogConfig{Compaction: fragment.Compaction{Enabled: true}})
			w.Fragments(2, 10, table)
			base := w.BaseLog(table)
			w.Fragments(cut, 10, base)
			w.Cut()
			w.Fragments(3-cut, 10, base)
			l, _ := w.CopyState().Log(table)
			w.Must(fsm.NewSetBase(l, fragment.Base{Log: base, Directory: 3, Tail: 4, From: 1, Start: 1, To: 3}))
			require.Empty(t, firstLoss(t, reviewOf(w)))

			for n := uint64(3); n <= 5; n++ {
				key := fragment.ChainKey(epoch, n)
				whole, _ := w.Mem.Object(key)
				require.True(t, w.Mem.Lose(key))
				require.NotEmpty(t, firstLoss(t, reviewOf(w)), "%s, with %d in a cut", key, cut)
				w.Mem.Put(key, whole)
			}
		})
	}
}

func TestReviewCountsALossUntilItIsGivenUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		a := w.Log(fsm.LogConfig{})
		w.Fragments(5, 10, a)
		w.Seal()
		w.CompactAll()
		pack := w.Mem.Keys(fragment.PacksPrefix())[0]
		require.True(t, w.Mem.Lose(pack))
		lost := reviewOf(w)
		require.Equal(t, pack, firstLoss(t, lost))

		waived := lost
		waived.Waiver = waiveAll(true)
		require.Empty(t, firstLoss(t, waived))

		w.Must(fsm.NewAcceptLoss(epoch, []fsm.LostObjects{{Key: pack, Count: 1}}, nil))
		accepted := lost
		accepted.Latest = w.CopyState()
		require.Empty(t, firstLoss(t, accepted))
	})
}

func TestReviewOfEverythingReadsMoreThanReplacements(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		a := w.Log(fsm.LogConfig{})
		w.Fragments(3, 10, a)
		w.Cut()
		key := fragment.ChainKey(epoch, 2)
		require.True(t, w.Mem.Lose(key))
		r := reviewOf(w)
		require.Empty(t, firstLoss(t, r))
		r.Everything = true
		require.Equal(t, key, firstLoss(t, r))

		w.Trim(a, 3)
		r.Latest = w.CopyState()
		require.Empty(t, firstLoss(t, r))
	})
}

func TestReviewCountsLostRowsOnRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		w.Fragments(8, 10, w.Log(fsm.LogConfig{}))
		key := fragment.ChainKey(epoch, 2)
		require.True(t, w.Mem.Lose(key))
		w.Seal()
		w.CompactAll()
		r := reviewOf(w)
		require.Empty(t, firstLoss(t, r))
		r.LostRows = true
		require.Equal(t, key, firstLoss(t, r))
	})
}
