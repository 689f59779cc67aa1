package base

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// firstTime is the append time of the first entry of write. Each further one is a microsecond later.
const firstTime = fragment.Micros(1_790_000_000_000_000)

// twoBlocks has the entries 10, 20 and 30 in the block [3, 31), and 40 and 50 in the block [31, 51).
func twoBlocks(t *testing.T) (fragment.Base, [][]byte) {
	b, pieces := write(t, fragment.CodecNone, 1, 1, blockBytes/2, blockBytes/2, 1)
	require.Len(t, pieces, 3, "two blocks and the directory")
	return b, pieces
}

func TestSearchByTimeAndByCount(t *testing.T) {
	b, pieces := twoBlocks(t)
	requireFound := func(base *Base, byTime, byCount []fragment.LSN) {
		t.Helper()
		for i := range byTime {
			lsn, err := base.AtTime(t.Context(), firstTime+fragment.Micros(i))
			require.NoError(t, err)
			require.Equal(t, byTime[i], lsn, "%d microseconds after the first entry", i)

			lsn, err = base.Last(t.Context(), uint64(i+1))
			require.NoError(t, err)
			require.Equal(t, byCount[i], lsn, "the last %d", i+1)
		}
	}
	requireFound(over(b, pieces), []fragment.LSN{3, 20, 30, 31, 50, 51}, []fragment.LSN{50, 40, 30, 20, 10, 3})

	// A read from the start of a lost block reports the loss.
	secondLost := slices.Replace(slices.Clone(pieces), 1, 2, nil)
	requireFound(over(b, secondLost), []fragment.LSN{3, 20, 30, 31, 31, 51}, []fragment.LSN{31, 31, 30, 20, 10, 3})
}

func TestClip(t *testing.T) {
	r, err := over(twoBlocks(t)).Read(t.Context(), 1, 3)
	require.NoError(t, err)
	defer r.Close()
	block, err := r.Block(t.Context(), 3)
	require.NoError(t, err)

	for name, c := range map[string]struct {
		from, to fragment.LSN
		request  api.ReadRequest
		entries  []fragment.LSN
	}{
		"all":      {3, 31, api.ReadRequest{Limit: 3}, []fragment.LSN{10, 20, 30}},
		"from":     {20, 31, api.ReadRequest{}, []fragment.LSN{20, 30}},
		"to":       {3, 30, api.ReadRequest{To: 30}, []fragment.LSN{10, 20}},
		"limit":    {3, 21, api.ReadRequest{Limit: 2}, []fragment.LSN{10, 20}},
		"until":    {3, 21, api.ReadRequest{Until: firstTime + 2}, []fragment.LSN{10, 20}},
		"no entry": {11, 20, api.ReadRequest{To: 20}, nil},
	} {
		part, err := Clip(t.Context(), block, c.from, c.request)
		require.NoError(t, err)
		require.Equal(t, []fragment.LSN{c.from, c.to}, []fragment.LSN{part.From(), part.To()}, name)
		var entries []fragment.LSN
		require.NoError(t, Walk(t.Context(), part, func(lsn fragment.LSN, _ fragment.Micros, _ fragment.Entry) bool {
			entries = append(entries, lsn)
			return true
		}))
		require.Equal(t, c.entries, entries, name)
	}

	part, err := Clip(t.Context(), block, 3, api.ReadRequest{Until: firstTime})
	require.NoError(t, err)
	require.Zero(t, part.Len())
}

// A tombstone that was dropped just before the first entry of a time may have been appended after that time.
func TestResumeAtStartsBeforeADroppedTombstone(t *testing.T) {
	b, pieces := twoBlocks(t)
	b.Time = firstTime + 100
	for dropped, want := range map[fragment.LSN]fragment.LSN{0: 30, 15: 30, 25: 25, 35: 30} {
		b.Dropped = dropped
		lsn, err := over(b, pieces).ResumeAt(t.Context(), firstTime+2)
		require.NoError(t, err)
		require.Equal(t, want, lsn, "with a tombstone dropped at %d", dropped)
	}
}
