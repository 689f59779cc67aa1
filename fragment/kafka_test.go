package fragment

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func kafkaChange(id int64, batches ...KafkaBatch) *KafkaState {
	return &KafkaState{Producers: []*KafkaProducer{{ID: id, Batches: batches}}}
}

// Any order and repetition of changes gives one bounded state.
func TestKafkaStateMerge(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var changes []*KafkaState
	var want *KafkaState
	for lsn := range LSN(7000) {
		changes = append(changes, kafkaChange(rnd.Int64N(9000), KafkaBatch{Count: 1, From: lsn + 1}))
		want = want.Merge(changes[lsn])
	}
	require.Len(t, want.Producers, KafkaProducersMax)
	require.Contains(t, want.Producers, changes[6999].Producers[0])

	changes = append(changes, changes[:500]...)
	rnd.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	var parts [50]*KafkaState
	for i, c := range changes {
		parts[i%len(parts)] = parts[i%len(parts)].Merge(c)
	}
	var got *KafkaState
	for _, part := range parts {
		got = part.Merge(got)
	}
	require.Equal(t, want.Producers, got.Producers)
}

func TestKafkaStateExpires(t *testing.T) {
	batches := func(from LSN, at Micros) []KafkaBatch {
		return []KafkaBatch{{Count: 1, From: from, Time: at}, {Sequence: 1, Count: 1, From: from + 1, Time: at}}
	}
	const now = 2 * kafkaExpiry
	gone, idle, busy := kafkaChange(3, batches(1, now-kafkaExpiry-1)...), kafkaChange(2, batches(3, now-kafkaIdle-1)...), kafkaChange(1, batches(5, now-kafkaIdle)...)
	all := gone.Merge(idle).Merge(busy)
	want := &KafkaState{Floor: 3, Producers: []*KafkaProducer{busy.Producers[0], {ID: 2, Batches: idle.Producers[0].Batches[1:]}}}
	require.Equal(t, want, all.Expire(now))
	require.Len(t, all.Producers[1].Batches, 2, "a shared state must not change")
	require.Equal(t, want, all.Merge(want), "an older state brings nothing back")
	require.Equal(t, want, want.Merge(all))
}

func TestSetGeneration(t *testing.T) {
	build := func(g Generation) Batch {
		var b BatchBuilder
		require.NoError(t, b.Add(nil, []byte("x")))
		return b.Finish(BatchMeta{Generation: g, KafkaCodec: 4})
	}
	b := build(0)
	b.SetGeneration(9)
	require.Equal(t, build(9), b)
	require.EqualValues(t, 4, b.KafkaCodec())
}
