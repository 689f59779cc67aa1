package fragment

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestStreamStateMerge: any order and repetition of changes gives one bounded state.
func TestStreamStateMerge(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var changes []*StreamState
	var want *StreamState
	for v := uint64(1); v <= 2500; v++ {
		p := StreamProducer{Name: fmt.Sprint(rnd.IntN(1500)), Sequence: v, Version: v}
		changes = append(changes, &StreamState{Version: v, Seq: fmt.Sprintf("%05d", v), Producers: []StreamProducer{p}})
		want = want.Merge(changes[v-1])
	}
	require.Len(t, want.Producers, StreamProducersFew)
	require.Equal(t, changes[2499].Producers[0], want.Producers[StreamProducersFew-1])

	changes = append(changes, changes[:500]...)
	rnd.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	var parts [5]*StreamState
	for i, c := range changes {
		parts[i%5] = parts[i%5].Merge(c)
	}
	require.Equal(t, want, parts[0].Merge(parts[1]).Merge(parts[2].Merge(parts[3])).Merge(parts[4]))
}
