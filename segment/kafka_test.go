package segment

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/testlevel"
)

func kafkaChange(id int64, from fragment.LSN) *fragment.KafkaState {
	return &fragment.KafkaState{Producers: []*fragment.KafkaProducer{{ID: id, Batches: []fragment.KafkaBatch{{Count: 1, From: from, Time: fragment.Micros(from)}}}}}
}

// 5,000 Kafka producers write to one log, and each to one of 1,000 others. A sealer that starts
// from a cut and one that reads the whole chain know the same producers.
func TestSealersAgreeOnKafkaProducers(t *testing.T) {
	const producers, partitions = 5000, 1000
	b := &built{store: newStore()}
	w := create(t, b.store, Options{FlushInterval: time.Hour, Commit: func(_ context.Context, c Cut) error { b.cuts = append(b.cuts, c); return nil }})
	next := make(map[fragment.LogID]fragment.LSN)
	for id := range int64(producers) {
		for _, log := range []fragment.LogID{1, 2 + fragment.LogID(id%partitions)} {
			next[log]++
			batch := makeBatch(log, 0, 1, next[log], 1, 1)
			state := fragment.LogState{Log: log, Attachment: batch.Attachment(), End: batch.To(), Time: batch.Time(), Kafka: kafkaChange(id, batch.From())}
			state.Kafka.Producers[0].Batches[0].Time = batch.Time()
			require.NoError(t, w.Reserve(t.Context(), batch.Len()))
			_, err := w.AppendAtomic(state, []fragment.Batch{batch}, newAck(t))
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

// An index in which every partition has all producers fits into an object, and keeps the newest.
func TestIndexForgetsKafkaProducersToFit(t *testing.T) {
	partitions := testlevel.Pick(50, 1000)
	all := &fragment.KafkaState{}
	for id := range int64(fragment.KafkaProducersMax) {
		all.Producers = append(all.Producers, kafkaChange(id, fragment.LSN(id+1)).Producers...)
	}
	x := &fragment.Index{From: 1, To: 2}
	for log := range fragment.LogID(partitions) {
		x.States = append(x.States, fragment.LogState{Log: log + 1, Attachment: 1, End: 5000, Kafka: all})
	}
	most := fragment.ObjectBytesMax / 1000 * partitions
	o := encodeIndex(testChain.Cluster, testChain.Epoch, x, most)
	require.LessOrEqual(t, o.Size, most)
	var stored []byte
	for _, part := range o.Parts {
		stored = append(stored, part...)
	}
	f, err := fragment.Decode(stored)
	require.NoError(t, err)
	require.Equal(t, all.Newest(512), f.Directory.Index.States[partitions-1].Kafka)
	require.Len(t, all.Producers, fragment.KafkaProducersMax)
}
