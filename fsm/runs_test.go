package fsm

import (
	"bytes"
	"encoding/hex"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// withRuns returns a state with each kind of cut, and with extents around a dropped one.
func withRuns(t require.TestingT, level uint64) *State {
	s := New()
	job := fragment.Job{Incarnation: 1, Index: 10}
	for _, c := range []*fsmpb.Command{
		NewInitCluster(fragment.ClusterID{1}, level), NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: level}),
		NewGrantChain("n", 1, Grant{Window: 1}), NewGrantChain("n", 1, Grant{Window: 1}),
		NewAddCut(1, fragment.Cut{From: 1, To: 5, Index: indexRef(1, 1, 5)}), NewAddCut(1, fragment.Cut{From: 5, To: 300, Index: indexRef(1, 5, 300)}),
		NewAddCut(1, fragment.Cut{From: 300, To: 301, Index: fragment.IndexRef{Key: "other", Size: 1}}), NewAddCut(1, fragment.Cut{From: 301, To: 302, Index: indexRef(1, 301, 302)}),
		NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1),
		NewBeginCompaction(1, 1, 5, 0), NewCompact(1, job, fragment.IndexRef{Key: fragment.CompactedIndexKeys(1, job)[0], Size: 300, Checksum: 7}),
	} {
		mustApply(t, s, c)
	}
	first := fragment.LSN(1)
	for i, entries := range []fragment.LSN{10, 1000, 0, 5, 6, 7} {
		a := mustApply(t, s, NewAttach(1, fragment.Epoch(2-i%2), first, fragment.Attachment(i), false)).Attachment
		first += entries
		mustApply(t, s, NewDetach(1, a, first))
	}
	return s
}

func TestRunsGolden(t *testing.T) {
	s := withRuns(t, 6)
	snapshot := snapshotOf(t, s)
	golden, err := os.ReadFile("testdata/runs.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, slices.Collect(s.Chains()), slices.Collect(restored.Chains()))
	require.Equal(t, slices.Collect(s.Logs("")), slices.Collect(restored.Logs("")))
}

func recordsOf(s *State) (all []*fsmpb.Record) {
	s.Freeze().records(func(r *fsmpb.Record) bool {
		all = append(all, proto.CloneOf(r))
		return true
	})
	return all
}

func runOf(r *fsmpb.Record) *fsmpb.Run {
	if run := r.GetExtentRun(); run != nil {
		return run
	}
	return r.GetCutRun()
}

func TestRunsNeedTheirLevel(t *testing.T) {
	isRun := func(r *fsmpb.Record) bool { return runOf(r) != nil }
	require.False(t, slices.ContainsFunc(recordsOf(withRuns(t, 5)), isRun))
	records := recordsOf(withRuns(t, 6))
	records[0].GetHead().Feature = 5
	_, err := Restore(bytes.NewReader(framed(t, records...)), nil)
	require.ErrorIs(t, err, errRunTooEarly)
}

func TestRestoreRefusesBadRuns(t *testing.T) {
	records := recordsOf(withRuns(t, 6))
	runs := 0
	for _, r := range records {
		run := runOf(r)
		if run == nil {
			continue
		}
		runs++
		whole := run.Items
		for _, bad := range [][]byte{nil, whole[:len(whole)-1], append(slices.Clone(whole), 0), make([]byte, 1000), bytes.Repeat([]byte{0xff}, 20)} {
			run.Items = bad
			_, err := Restore(bytes.NewReader(framed(t, records...)), nil)
			require.ErrorIs(t, err, errRun, "%x", bad)
		}
		run.Items = whole
		_, err := Restore(bytes.NewReader(framed(t, records[0], r)), nil)
		require.ErrorIs(t, err, errOrder)
	}
	require.Equal(t, 3, runs)
}

func TestLongestRunsFitIntoARecord(t *testing.T) {
	var extents []Extent
	var cuts []fragment.Cut
	const huge = 1 << 63
	for i := range uint64(runLength) {
		n := (i + 1) % 2 * huge
		extents = append(extents, Extent{Epoch: fragment.Epoch(n), Attachment: fragment.Attachment(n), Previous: fragment.Attachment(n + 1), First: huge, End: 0})
		cuts = append(cuts, derivedCut(1, 0, huge, huge, math.MaxUint32, fragment.Job{Incarnation: huge, Index: huge}))
	}
	run := packExtents(extents)
	require.Equal(t, extents, run.unpack(nil, runLength))
	require.Greater(t, len(run), 50*runLength)
	require.Less(t, len(run), 4<<10-16)
	items, n := packCuts(1, cuts)
	require.Equal(t, runLength, n)
	require.Less(t, len(items), 4<<10-16)
}

// FuzzExtentRun: whatever decodes is packed again without loss.
func FuzzExtentRun(f *testing.F) {
	l, _ := withRuns(f, 6).Log(1)
	f.Add([]byte(packExtents(l.AllExtents())))
	f.Fuzz(func(t *testing.T, b []byte) {
		extents, _, err := extentRun(b).decode(nil, runLength)
		if err != nil {
			require.ErrorIs(t, err, errRun)
			return
		}
		require.Equal(t, extents, packExtents(extents).unpack(nil, runLength))
	})
}
