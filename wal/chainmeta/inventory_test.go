package chainmeta

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

const epoch = 7

var job = fragment.Job{Incarnation: 1, Index: 9}

func ids(objects []Object) (all []fragment.ObjectID) {
	for _, o := range objects {
		all = append(all, o.ID)
	}
	return all
}

// indexOf returns an index of the objects [from, to) with some rows of one log.
func indexOf(from, to uint64, rows ...fragment.Row) *fragment.Index {
	return &fragment.Index{From: from, To: to, Logs: []fragment.IndexLog{{Log: 2, Attachment: 3, Rows: rows}}}
}

func rowOf(r fragment.Row) Row { return Row{Log: 2, Attachment: 3, Row: r} }

func TestCutsAndEndsOfAChain(t *testing.T) {
	cuts := []fragment.Cut{{From: 1, To: 4}, {From: 4, To: 6}}
	for name, c := range map[string]struct {
		chain           fsm.Chain
		tailEnd         uint64
		cuts            []fragment.Cut
		tail            []fragment.ObjectID
		openingOptional bool
	}{
		"never written": {tailEnd: 1, openingOptional: true},
		"only a tail":   {tailEnd: 2, tail: []fragment.ObjectID{{N: 1}}},
		"open":          {chain: fsm.Chain{Cuts: cuts}, tailEnd: 8, cuts: cuts, tail: []fragment.ObjectID{{N: 6}, {N: 7}}},
		"sealed": {
			chain: fsm.Chain{Cuts: cuts, State: fsm.ChainSealed, Seal: fsm.Seal{At: 9}},
			cuts:  append(slices.Clone(cuts), fragment.Cut{From: 6, To: 9}),
		},
		"sealed before its first fragment": {
			chain: fsm.Chain{State: fsm.ChainSealed, Seal: fsm.Seal{At: 1}},
			cuts:  []fragment.Cut{{From: 1, To: 1}}, openingOptional: true,
		},
		"retired": {
			chain:           fsm.Chain{State: fsm.ChainSealed, Seal: fsm.Seal{At: 9}, Retired: true},
			openingOptional: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.chain.Epoch = epoch
			require.Equal(t, c.cuts, AllCuts(&c.chain))
			require.Equal(t, c.tail, ids(Tail(&c.chain, c.tailEnd)))
			opening := Opening(&c.chain, c.tailEnd)
			require.Equal(t, fragment.ChainKey(epoch, 0), opening.Key())
			require.Equal(t, c.openingOptional, opening.Optional)
			seal, sealed := Seal(&c.chain)
			require.Equal(t, c.chain.State == fsm.ChainSealed, sealed)
			if sealed {
				require.Equal(t, fragment.ChainKey(epoch, c.chain.Seal.At), seal.Key())
				require.Equal(t, c.chain.Retired, seal.Optional)
			}
		})
	}
}

func TestCutAt(t *testing.T) {
	c := &fsm.Chain{Cuts: []fragment.Cut{{From: 1, To: 4}, {From: 4, To: 6}}}
	for n, want := range []int{0, 0, 0, 0, 1, 1, 2, 2} {
		require.Equal(t, want, CutAt(c, uint64(n)), "object %d", n)
	}
}

func TestPlainCutNeedsEveryFragment(t *testing.T) {
	cut := fragment.Cut{From: 4, To: 7}
	intact := fragment.Row{N: 4, First: 10, Count: 1, Length: 100}
	lost := fragment.Row{N: 6, First: 11, Count: 1, Lost: true}
	all := Objects(epoch, cut, indexOf(4, 7, intact, lost))
	require.Equal(t, []fragment.ObjectID{{N: 4}, {N: 5}, {N: 6}}, ids(all))
	for i, want := range [][]Row{{rowOf(intact)}, nil, {rowOf(lost)}} {
		require.Equal(t, want, all[i].Rows)
		require.Equal(t, []fragment.Kind{fragment.KindFragment, fragment.KindGap}, all[i].Kinds)
		require.False(t, all[i].Optional)
	}
	require.Greater(t, all[0].Size, 100)

	unindexed := Objects(epoch, cut, &fragment.Index{})
	require.Equal(t, ids(all), ids(unindexed))
	require.Equal(t, fragment.ObjectBytesMax, unindexed[0].Size)
}

func TestSealDoesNotNeedWhatWasCompacted(t *testing.T) {
	compacted := fragment.Row{N: 4, First: 10, Count: 1}
	own := fragment.Row{N: 6, First: 11, Count: 1}
	x := indexOf(4, 7, compacted, own)
	rest := fragment.Cut{From: 6, To: 7}
	require.Equal(t, []Row{rowOf(own)}, slices.Collect(Rows(rest, x)))
	require.Equal(t, []fragment.ObjectID{{N: 6}}, ids(Objects(epoch, rest, x)))

	empty := fragment.Cut{From: 7, To: 7}
	require.Empty(t, slices.Collect(Rows(empty, x)))
	require.Empty(t, Objects(epoch, empty, x))
}

func TestCompactedCutNeedsWhatItsIndexLists(t *testing.T) {
	cut := fragment.Cut{From: 4, To: 9, Index: fragment.IndexRef{Key: fragment.CompactedIndexKeys(epoch, job)[0]}}
	packed := fragment.Row{Job: job, N: 1, First: 10, Count: 1} // a pack's number is no place in the chain
	large := fragment.Row{N: 5, First: 11, Count: 1}
	lost := fragment.Row{N: 7, First: 12, Count: 1, Lost: true}
	x := indexOf(4, 9, packed, large, lost)
	x.Objects = []fragment.IndexObject{{ID: large.Object(), Bytes: 500}, {ID: packed.Object(), Bytes: 60}}
	ofChain := []fragment.Kind{fragment.KindFragment, fragment.KindGap}
	require.Equal(t, []Object{
		{Epoch: epoch, ID: large.Object(), Kinds: ofChain, Rows: []Row{rowOf(large)}, Size: 500},
		{Epoch: epoch, ID: packed.Object(), Kinds: []fragment.Kind{fragment.KindPack}, Rows: []Row{rowOf(packed)}, Size: 60},
		{Epoch: epoch, ID: lost.Object(), Kinds: ofChain, Size: fragment.ObjectBytesMax, Optional: true},
	}, Objects(epoch, cut, x))
	require.Empty(t, Objects(epoch, cut, &fragment.Index{}))
}
