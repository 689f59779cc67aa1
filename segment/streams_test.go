package segment

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// crowdedStream has about as many bytes of producers as a writer keeps.
func crowdedStream() *fragment.StreamState {
	s := &fragment.StreamState{Version: 14_400, Floor: 1}
	for v := range s.Version {
		s.Producers = append(s.Producers, fragment.StreamProducer{Name: fmt.Sprintf("%036d", v), Version: v + 1})
	}
	return s
}

func TestFeedSplitsStreamAndKafkaProducers(t *testing.T) {
	want := fragment.LogState{Log: 1, Attachment: 1, End: 5000, Stream: crowdedStream(), Kafka: &fragment.KafkaState{}}
	for id := range int64(fragment.KafkaProducersMax) {
		want.Kafka.Producers = append(want.Kafka.Producers, kafkaChange(id, fragment.LSN(id+1)).Producers...)
	}
	got := fragment.LogState{Log: 1}
	for part := range parts(&fragment.Index{From: 1, To: 2, States: []fragment.LogState{want}}) {
		require.Len(t, part.States, 1)
		s := part.States[0]
		require.LessOrEqual(t, s.Stream.EncodedMax()+s.Kafka.EncodedMax(), partBytes)
		got = got.Merge(s)
	}
	require.Equal(t, want, got)
}
