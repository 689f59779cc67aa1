package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestDurabilityNames(t *testing.T) {
	for name, d := range map[string]api.Durability{"bucket": api.DurabilityBucket, "journal": api.DurabilityJournal} {
		require.Equal(t, name, d.String())
		parsed, err := api.ParseDurability(name)
		require.NoError(t, err)
		require.Equal(t, d, parsed)
	}
	require.Equal(t, "durability 2", api.Durability(2).String())
	for _, name := range []string{"", "Journal", "durability 2"} {
		_, err := api.ParseDurability(name)
		require.ErrorIs(t, err, api.ErrInvalid, "%q", name)
	}
}

func TestZeroValuesAreTheDefaults(t *testing.T) {
	require.Equal(t, api.DurabilityBucket, api.LogConfig{}.Durability)
	require.Equal(t, api.FromEarliest, api.ReadRequest{}.From)
	require.NotEqual(t, api.CursorStays, api.CursorStart{}, "a cursor can start at the earliest entry")
}

func TestChunkCountsItsEntries(t *testing.T) {
	var dense fragment.BatchBuilder
	for range 5 {
		require.NoError(t, dense.Add(nil, []byte("x")))
	}
	five := dense.Finish(fragment.BatchMeta{})
	five.Stamp(fragment.Stamp{Log: 1, From: 10})
	require.EqualValues(t, 3, api.Chunk{Batches: []fragment.Batch{five}, From: 11, To: 14}.Count(), "only a part of the batch")

	var sparse fragment.SparseBuilder
	sparse.Reset(10)
	sparse.Add(12, 1, fragment.Entry{})
	sparse.Add(17, 1, fragment.Entry{})
	two := sparse.Finish(1, 20, fragment.BatchMeta{})
	require.EqualValues(t, 2, api.Chunk{Batches: []fragment.Batch{two}, From: 10, To: 20}.Count(), "removed entries")
	none := sparse.Finish(1, 30, fragment.BatchMeta{})
	require.Zero(t, api.Chunk{Batches: []fragment.Batch{none}, From: 20, To: 30}.Count())

	require.Zero(t, api.Chunk{}.Count())
}

func TestUncleanedShare(t *testing.T) {
	require.Zero(t, api.CleaningInfo{}.UncleanedShare(), "an empty log")
	require.Zero(t, api.CleaningInfo{Bytes: 100}.UncleanedShare())
	require.Equal(t, 0.25, api.CleaningInfo{Bytes: 300, UncleanedBytes: 100}.UncleanedShare())
	require.Equal(t, 1.0, api.CleaningInfo{UncleanedBytes: 1}.UncleanedShare())
}
