package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// recovering is metadata with one node and one log.
type recovering struct {
	*State
	t    *testing.T
	tail fragment.LSN
}

func newRecovering(t *testing.T, level uint64) *recovering {
	r := &recovering{State: New(), t: t, tail: 1}
	r.do(NewInitCluster(fragment.ClusterID{1}, level))
	r.do(NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: level}))
	r.do(NewCreateLog("a", LogConfig{EntryBytesMax: 100}, 1))
	return r
}

func (r *recovering) do(c *fsmpb.Command) Result {
	result, err := r.Apply(r.AppliedIndex()+1, c)
	require.NoError(r.t, err)
	require.NoError(r.t, result.Err)
	require.NoError(r.t, r.Check())
	return result
}

// write gives the log ten entries on a new chain, and trims them.
func (r *recovering) write() {
	l, _ := r.Log(1)
	last, _ := l.Last()
	epoch := r.do(NewGrantChain("n", 1, Grant{Window: 1})).Epoch
	attachment := r.do(NewAttach(1, epoch, r.tail, last.Attachment, false)).Attachment
	r.tail += 10
	r.do(NewDetach(1, attachment, r.tail))
	r.do(NewTrim(1, r.tail, r.tail))
}

func (r *recovering) recover() {
	r.do(NewNextIncarnation(r.Cluster().Incarnation, 0, 0, 0, []string{"n"}, "n"))
	for _, c := range slices.Collect(r.Unsealed()) {
		r.do(NewSeal(c.Epoch, Seal{At: 2, Index: fragment.IndexRef{Key: "i", Size: 1}}))
	}
}

func (r *recovering) requireEnd(log fragment.LogID, incarnation uint64, want fragment.LSN, wantExact bool) {
	r.t.Helper()
	l, _ := r.Log(log)
	end, exact := r.EndAfter(l, incarnation)
	require.Equal(r.t, want, end)
	require.Equal(r.t, wantExact, exact)
}

func TestRecoveredEndOutlivesItsExtents(t *testing.T) {
	r := newRecovering(t, 6)
	r.write()
	r.recover()
	r.requireEnd(1, 1, 0, true)
	r.recover()
	for range 3 {
		r.write()
	}
	fork := r.do(NewForkLog(NewCreateLog("fork", LogConfig{EntryBytesMax: 100}, 2).GetCreateLog(), 1, r.tail, 2)).Log

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/recovered_ends.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	r.requireEnd(1, 1, 11, true)
	r.requireEnd(1, 2, 11, true)
	r.requireEnd(fork.ID, 1, 11, true)

	for range recoveredEndsMax {
		r.recover()
		r.write()
	}
	r.requireEnd(1, 3, 41, true)
	r.requireEnd(1, 1, r.tail-20, false)
}

func TestRecoveredEndBelowLevel6(t *testing.T) {
	r := newRecovering(t, 5)
	r.write()
	r.recover()
	r.write()
	r.requireEnd(1, 1, 11, true)
	r.write()
	r.write()
	r.requireEnd(1, 1, 21, false)
}
