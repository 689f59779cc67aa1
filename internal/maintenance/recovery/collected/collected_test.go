package collected_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/collected"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

const epoch = chaintest.Epoch

var everything = fsm.Ranges{{From: 1, To: fsm.NoEnd}}

// world has the cuts [1, 4) and [4, 7), with one entry of the logs old and young in each fragment. A last cut, [7, 8),
// is never compacted while the chain is open.
type world struct {
	*chaintest.World
	t *testing.T
	// The metadata before log young was created, and after the cuts.
	early, cut *fsm.State
	old, young fragment.LogID
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{World: chaintest.New(t), t: t}
		w.old = w.Log(fsm.LogConfig{})
		w.early = w.CopyState()
		w.young = w.Log(fsm.LogConfig{})
		for range 2 {
			w.Fragments(3, 20, w.old, w.young)
			w.Cut()
		}
		w.Fragments(1, 20, w.old)
		w.Cut()
		w.cut = w.CopyState()
		test(t, w)
	})
}

// trimAndCollect leaves log young the LSNs [3, 7), in a pack.
func (w *world) trimAndCollect() {
	w.Trim(w.young, 3)
	w.CompactAll()
	w.DeleteGarbage()
	require.Equal(w.t, []string{fragment.ChainKey(epoch, 0), fragment.ChainKey(epoch, 7)}, w.Mem.Keys(fragment.ChainPrefix(epoch)))
}

func (w *world) request(base *fsm.State) collected.Request {
	epochs := func(context.Context) ([]fragment.Epoch, error) { return []fragment.Epoch{epoch}, nil }
	return collected.Request{Store: w.Store, Base: base, Epochs: epochs, Unproven: true}
}

func (w *world) find(r collected.Request) *collected.Changes {
	c, err := collected.Find(w.t.Context(), r)
	require.NoError(w.t, err)
	return c
}

func extentOf(log fragment.LogID) fragment.SharedExtent {
	return fragment.SharedExtent{Log: log, Epoch: epoch, Attachment: fragment.Attachment(log), First: 1}
}

func chainIn(t *testing.T, s *fsm.State) *fsm.Chain {
	c, ok := s.Chain(epoch)
	require.True(t, ok)
	return c
}

// withoutChains returns the metadata of a recovery that has only the bucket.
func withoutChains(t *testing.T) *fsm.State {
	s := fsm.New()
	_, err := s.Apply(1, fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	require.NoError(t, err)
	return s
}

func TestNothingChangesWhileTheBaseHasItsObjects(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		require.Nil(t, w.find(w.request(w.cut)))

		w.Trim(w.young, 3)
		w.CompactAll()
		require.NotEmpty(t, w.Mem.Keys(fragment.PacksPrefix()))
		require.Nil(t, w.find(w.request(w.cut)), "the packs lack entries that the base still keeps")

		w.DeleteGarbage()
		none := w.find(w.request(w.CopyState()))
		require.Nil(t, none, "this base has the compaction")
		require.Same(t, w.cut, none.Apply(w.cut))
		require.Nil(t, none.Cuts(epoch))
	})
}

func TestCompactionsReplaceCollectedCuts(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.trimAndCollect()
		for name, base := range map[string]*fsm.State{"with the cuts": w.cut, "before the cuts": w.early, "without the chain": withoutChains(t)} {
			c := w.find(w.request(base))
			want := w.Chain().Cuts
			if base != w.cut { // a Finder finds the cuts after the compacted ones
				want = want[:1]
			}
			require.Equal(t, want, c.Cuts(epoch), name)
			require.Equal(t, want, chainIn(t, c.ForFinder(base)).Cuts, name)
			require.Empty(t, c.Retired(), name)

			kept, certain := c.Kept(extentOf(w.young))
			require.True(t, certain, name)
			require.Equal(t, fsm.Ranges{{From: 3, To: fsm.NoEnd}}, kept, name)
			kept, _ = c.Kept(extentOf(w.old))
			require.Equal(t, everything, kept, name)
		}
		c := w.find(w.request(w.cut))
		require.Equal(t, w.Chain().Cuts, chainIn(t, c.Apply(w.cut)).Cuts)
		require.False(t, chainIn(t, w.cut).Cuts[0].Compacted(), "the base must not change")

		later := extentOf(w.young)
		later.Attachment = 9
		kept, _ := c.Kept(later)
		require.Equal(t, everything, kept, "no compaction has seen this attachment")

		appended, ends := c.LastAppend(extentOf(w.young), 7)
		require.True(t, ends)
		require.Positive(t, appended)
		_, ends = c.LastAppend(extentOf(w.young), 6)
		require.False(t, ends)
	})
}

func TestCompleteAddsOnlyAttachmentsThatTheBaseLacks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.trimAndCollect()
		c := w.find(w.request(w.early))
		found := &offline.FoundChain{Epoch: epoch, LastAttachments: map[fragment.LogID]fragment.Attachment{}}
		want := offline.FoundStay{Log: w.young, Attachment: 2, Epoch: epoch, First: 3, End: 7}
		completed := c.Complete(found)
		require.Equal(t, []offline.FoundStay{want}, completed.Stays)
		require.EqualValues(t, 2, completed.LastAttachments[w.young])
		require.Empty(t, found.LastAttachments, "a Finder remembers its result")

		// Fragments after the compacted cuts know a later end, but not the start.
		found.Stays = []offline.FoundStay{{Log: w.young, Attachment: 2, Epoch: epoch, First: 7, End: 9}}
		want.End = 9
		require.Equal(t, []offline.FoundStay{want}, c.Complete(found).Stays)
	})
}

func TestOnlyASweepOutdatesMetadataThatSeemCurrent(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		r := w.request(w.cut)
		r.Unproven = false
		w.CompactAll()
		require.True(t, w.Mem.Lose(fragment.ChainKey(epoch, 2)))
		require.Nil(t, w.find(r), "one missing fragment is a loss")

		w.DeleteGarbage()
		require.Equal(t, w.Chain().Cuts, w.find(r).Cuts(epoch))
	})
}

func TestCompactedIndexIsLost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.trimAndCollect()
		compacted := w.Chain().Cuts[:1]
		first := compacted[0].Index.Key
		require.True(t, w.Mem.Lose(first))
		require.Equal(t, compacted, w.find(w.request(w.early)).Cuts(epoch), "its twin is left")

		require.True(t, w.Mem.Lose(strings.TrimSuffix(first, "-a")+"-b"))
		c := w.find(w.request(w.early))
		cuts := c.Cuts(epoch)
		require.Len(t, cuts, 1)
		require.Equal(t, "1 7 true", fmt.Sprint(cuts[0].From, cuts[0].To, cuts[0].Compacted()))
		kept, certain := c.Kept(extentOf(w.young))
		require.False(t, certain, "a missing entry may be lost, and not trimmed")
		require.Equal(t, everything, kept)

		completed := c.Complete(&offline.FoundChain{Epoch: epoch, LastAttachments: map[fragment.LogID]fragment.Attachment{}})
		require.Equal(t, []offline.FoundStay{{Log: w.young, Attachment: 2, Epoch: epoch, First: 3, End: 7}}, completed.Stays, "the packs tell")
	})
}

func TestRetiredChain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		sealed := w.CopyState()
		w.Must(fsm.NewDeleteLog(w.old))
		w.Must(fsm.NewDeleteLog(w.young))
		w.Must(fsm.NewRetireChains([]fragment.Epoch{epoch}))
		w.DeleteGarbage()
		want := w.Chain()
		require.True(t, want.Retired)

		for _, base := range []*fsm.State{sealed, w.early, withoutChains(t)} {
			c := w.find(w.request(base))
			require.Equal(t, []fragment.Epoch{epoch}, c.Retired())
			got := chainIn(t, c.Apply(base))
			require.True(t, got.Retired)
			require.Equal(t, want.Seal.At, got.Seal.At)
			require.Equal(t, want.Node, got.Node)
			require.False(t, chainIn(t, c.ForAdoption(base)).Retired, "logs still have extents there")
			kept, certain := c.Kept(extentOf(w.old))
			require.True(t, certain)
			require.Empty(t, kept)
		}
		require.Nil(t, w.find(w.request(w.CopyState())), "this base has it as retired")

		current := w.request(sealed)
		current.Unproven = false
		require.Nil(t, w.find(current), "with current metadata, the chain is lost")
	})
}

func TestChainWithAFragmentOrAnIndexIsNotRetired(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"fragments": func(w *world) {
			w.LoseAll(fragment.IndexPrefix(epoch))
			w.Mem.Lose(fragment.ChainKey(epoch, 2))
		},
		"indexes": func(w *world) {
			for n := uint64(1); n < w.Chain().Seal.At; n++ {
				w.Mem.Lose(fragment.ChainKey(epoch, n))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.Seal()
				lose(w)
				require.Nil(t, w.find(w.request(w.cut)))
			})
		})
	}
}

// A failed request must not pass for an object that is gone.
func TestEveryFailedRequestIsReturned(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.trimAndCollect()
		for skip := 0; ; skip++ {
			rule := w.Faults.Add(blobtest.Fault{Skip: skip, Before: blobtest.ErrFault})
			c, err := collected.Find(t.Context(), w.request(w.early))
			rule.Remove()
			if rule.Hits() == 0 {
				require.NoError(t, err)
				require.Greater(t, skip, 5)
				return
			}
			require.ErrorIs(t, err, blobtest.ErrFault, "request %d", skip)
			require.Nil(t, c)
		}
	})
}
