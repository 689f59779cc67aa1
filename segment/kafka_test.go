package segment

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
)

func kafkaChange(id int64, from fragment.LSN) *fragment.KafkaState {
	return &fragment.KafkaState{Producers: []*fragment.KafkaProducer{{ID: id, Batches: []fragment.KafkaBatch{{Count: 1, From: from, Time: fragment.Micros(from)}}}}}
}

// 5,000 Kafka producers write to one log, and each to one of 1,000 others. A sealer that starts
// from a cut and one that reads the whole chain know the same producers.
func TestSealersAgreeOnKafkaProducers(t *testing.T) {
	const producers, partitions = 5000, 1000
	b := &built{store: newStore()}
	w := create(t, b.store, Options{FlushInterval: time.Hour, Commit: func(_ context.Context, c fragment.Cut) error { b.cuts = append(b.cuts, c); return nil }})
	next := make(map[fragment.LogID]fragment.LSN)
	for id := range int64(producers) {
		for _, log := range []fragment.LogID{1, 2 + fragment.LogID(id%partitions)} {
			next[log]++
			batch := makeBatch(log, 0, 1, next[log], 1, 1)
			state := fragment.LogState{Log: log, Attachment: batch.Attachment(), End: batch.To(), Time: batch.Time(), Kafka: kafkaChange(id, batch.From())}
			state.Kafka.Producers[0].Batches[0].Time = batch.Time()
			require.NoError(t, w.Reserve(t.Context(), fairqueue.Flow{}, batch.Len()))
			_, err := w.Append(Write{State: state, Batches: []fragment.Batch{batch}, Done: newAck(t)})
			require.NoError(t, err)
		}
		if id%50 == 49 {
			require.NoError(t, w.Flush(t.Context()))
		}
		if id == 4500 {
			require.NoError(t, w.CutNow(t.Context()))
		}
	}
	require.NoError(t, w.Close(t.Context()))
	require.Len(t, b.cuts, 1)

	first, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	second, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	require.Equal(t, first.Index, second.Index)
	b.cuts = nil
	uncut, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	require.Len(t, first.Content.States, 1+partitions)
	for i, s := range first.Content.States {
		require.Equal(t, s.Kafka, uncut.Content.States[i].Kafka)
		require.Len(t, s.Kafka.Producers, min(int(next[s.Log]), fragment.KafkaProducersMax))
	}
	require.EqualValues(t, producers-fragment.KafkaProducersMax, first.Content.States[0].Kafka.Producers[0].ID)
}
