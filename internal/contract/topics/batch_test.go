package topics_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/topics"
	"github.com/wpd-io/wpd/wal/api"
)

func part(t *testing.T, bytes int, meta fragment.BatchMeta) fragment.Batch {
	var b fragment.BatchBuilder
	require.NoError(t, b.Add(nil, make([]byte, bytes)))
	return b.Finish(meta)
}

func TestBatchSize(t *testing.T) {
	small := part(t, 10, fragment.BatchMeta{})
	for _, p := range []topics.Producer{{}, {ID: 7, Epoch: 1, Sequence: 2}, {ID: -1, Epoch: -1, Sequence: -1}} {
		size, err := topics.Batch{Batches: []fragment.Batch{small, small}, Producer: p}.Size()
		require.NoError(t, err)
		require.Equal(t, 2*small.Len(), size)
	}
	for name, b := range map[string]topics.Batch{
		"no part":               {},
		"an empty part":         {Batches: []fragment.Batch{small, {}}},
		"a part has a producer": {Batches: []fragment.Batch{part(t, 10, fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1})}},
		"a negative epoch":      {Batches: []fragment.Batch{small}, Producer: topics.Producer{Epoch: -1}},
		"a negative sequence":   {Batches: []fragment.Batch{small}, Producer: topics.Producer{Sequence: -1}},
	} {
		_, err := b.Size()
		require.ErrorIs(t, err, api.ErrInvalid, name)
	}
}

func TestBatchMustFitIntoAFragment(t *testing.T) {
	large := part(t, 100_000, fragment.BatchMeta{})
	parts := slices.Repeat([]fragment.Batch{large}, topics.BatchBytesMax/large.Len())
	_, err := topics.Batch{Batches: parts}.Size()
	require.NoError(t, err)

	parts = append(parts, large)
	_, err = topics.Batch{Batches: parts}.Size()
	require.Equal(t, &api.LimitError{What: "batch bytes", Limit: topics.BatchBytesMax, Value: uint64(len(parts) * large.Len())}, err)
}
