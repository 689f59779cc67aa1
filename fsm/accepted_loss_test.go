package fsm

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// withEntries returns a state whose log 1 has the LSNs [1, 101) on chain 1, under attachment 1.
func withEntries(t *testing.T, level uint64) *recovering {
	r := newRecovering(t, level)
	epoch := r.do(NewGrantChain("n", 1, Grant{Window: 1})).Epoch
	r.do(NewDetach(1, r.do(NewAttach(1, epoch, 1, 0, false)).Attachment, 101))
	return r
}

func TestAcceptedLossFollowsItsLog(t *testing.T) {
	r := withEntries(t, LevelAcceptedLoss)
	pack := fragment.PackKey(1, fragment.Job{Incarnation: 1, Index: 5}, 1)
	frozen := r.Freeze()
	r.do(NewAcceptLoss(1, []LostObjects{{pack, 1}, {fragment.ChainKey(1, 3), 2}}, []LostEntries{{1, 50, 60}, {1, 10, 20}, {2, 1, 5}}))
	require.False(t, ObjectLossAccepted(frozen.s, pack))

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/accepted_loss.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)

	r.recover()
	require.True(t, ObjectLossAccepted(r.State, pack))
	require.False(t, ObjectLossAccepted(r.State, fragment.PackKey(1, fragment.Job{Incarnation: 1, Index: 5}, 2)))
	l := r.do(NewTrim(1, 15, 101)).Log
	require.Equal(t, []LostEntries{{1, 15, 20}, {1, 50, 60}}, AcceptedLosses(r.State, l))

	fork := &Log{First: 1, Fork: &fragment.Fork{Shared: []fragment.SharedExtent{{Log: 1, Epoch: 1, Attachment: 1, First: 1, End: 55}}}}
	require.Equal(t, []LostEntries{{1, 10, 20}, {1, 50, 55}}, AcceptedLosses(r.State, fork))

	r.do(NewDeleteLog(1))
	r.do(NewRetireChains([]fragment.Epoch{1}))
	r.do(NewAcceptLoss(1, []LostObjects{{pack, 1}}, nil))
	require.False(t, ObjectLossAccepted(r.State, pack), "a retired chain keeps no record")
}

func TestAcceptedLossIsTheUnionOfItsCommands(t *testing.T) {
	const span = 40
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r := withEntries(t, LevelAcceptedLoss)
		var objects [2 * span]bool
		var entries [3][2 * span]bool
		for range 8 {
			attachment := 1 + rng.IntN(2)
			from := 1 + rng.IntN(span)
			to := from + 1 + rng.IntN(6)
			for n := from; n < to; n++ {
				objects[n] = true
				entries[attachment][n] = true
			}
			run := LostObjects{fragment.ChainKey(1, uint64(from)), uint64(to - from)}
			r.do(NewAcceptLoss(1, []LostObjects{run}, []LostEntries{{fragment.Attachment(attachment), fragment.LSN(from), fragment.LSN(to)}}))
		}
		for n := 1; n < 2*span-1; n++ {
			require.Equal(t, objects[n], ObjectLossAccepted(r.State, fragment.ChainKey(1, uint64(n))), "seed %d, object %d", seed, n)
			for attachment := 1; attachment <= 2; attachment++ {
				pair := LostEntries{fragment.Attachment(attachment), fragment.LSN(n), fragment.LSN(n + 2)}
				require.Equal(t, entries[attachment][n] && entries[attachment][n+1], EntryLossAccepted(r.State, 1, pair), "seed %d, %v", seed, pair)
			}
		}
	}
}

func TestAcceptedLossIsCheckedAndBounded(t *testing.T) {

	r := withEntries(t, LevelAcceptedLoss)
	var tooMany []LostEntries
	for i := range fragment.LSN(acceptedLossesMax + 1) {
		tooMany = append(tooMany, LostEntries{1, 2*i + 1, 2*i + 2})
	}
	for want, c := range map[string]*fsmpb.Command{
		"no key of this chain": NewAcceptLoss(1, []LostObjects{{fragment.ChainKey(2, 1), 1}}, nil),
		"is 2, want 1 to 1":    NewAcceptLoss(1, []LostObjects{{fragment.IndexKey(1, 1, 2, 3), 2}}, nil),
		"no range of entries":  NewAcceptLoss(1, nil, []LostEntries{{1, 5, 5}}),
		"the limit is 65536":   NewAcceptLoss(1, nil, tooMany),
		"chain":                NewAcceptLoss(9, nil, nil),
	} {
		result, err := r.Apply(r.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.ErrorContains(t, result.Err, want)
	}
	l, _ := r.Log(1)
	require.Empty(t, AcceptedLosses(r.State, l))
}
