package producers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestBefore(t *testing.T) {
	state := fragment.LogState{
		End: 40,
		Producers: []fragment.ProducerState{
			{ID: 1, Name: "a", Last: 9, Lowest: 6, Batches: []fragment.StoredBatch{{First: 6, Count: 2, From: 10}, {First: 8, Count: 2, From: 30}}},
			{ID: 2, Last: 1},
		},
		Kafka:  &fragment.KafkaState{Producers: []*fragment.KafkaProducer{{ID: 7, Batches: []fragment.KafkaBatch{{Count: 1, From: 15}, {Sequence: 1, Count: 1, From: 35}}}}},
		Stream: &fragment.StreamState{Version: 1, Closed: 1},
	}
	for _, c := range []struct {
		end          fragment.LSN
		last         []uint64
		kafkaBatches int
	}{{40, []uint64{9}, 2}, {20, []uint64{7}, 1}, {10, []uint64{5}, 0}, {9, nil, 0}} {
		before, exact := Before(state, c.end)
		var last []uint64
		for _, p := range before.Producers {
			last = append(last, p.Last)
		}
		require.Equal(t, c.last, last, c.end)
		require.Equal(t, c.last != nil, exact, c.end)
		require.EqualValues(t, 2, before.Dropped, "the anonymous one")
		require.Equal(t, c.end == 40, before.Stream != nil, "it is closed only with all its entries")
		if c.kafkaBatches == 0 {
			require.Nil(t, before.Kafka)
		} else {
			require.Len(t, before.Kafka.Producers[0].Batches, c.kafkaBatches)
		}
	}
}

func TestRetryWithoutChecksums(t *testing.T) {
	p := fragment.ProducerState{ID: 1, Name: "a", Epoch: 1, Last: 3, Batches: []fragment.StoredBatch{{First: 1, Count: 1, Sum: 5}, {First: 2, Count: 2, From: 8, Sum: 6}}}
	table := New(fragment.LogState{Producers: []fragment.ProducerState{WithoutChecksums(p)}}, 1)
	for _, b := range []fragment.Batch{batchOf(1, 1, 1, 1, "a", 1), batchOf(1, 1, 2, 2, "b", 1)} {
		_, _, err := table.Check(b, b.PayloadChecksum())
		require.ErrorIs(t, err, api.ErrStored)
	}
	require.EqualValues(t, 9, table.Named("a")[0].LastLSN)
}
