package streams

import "github.com/wpd-io/wpd/fragment"

const (
	// producersBytesMax bounds a stream's state, as StreamState.EncodedMax counts it. The state
	// must fit one message of a feed, and every index repeats it.
	producersBytesMax = 960 << 10
	// changeBytesMax is what one post can add: a producer and a Stream-Seq.
	changeBytesMax = 600
)

// floorAfter returns the Floor of a change that has a producer. A stream stays without one, and
// so in the older format, until that is about to forget a producer.
func floorAfter(state *fragment.StreamState) uint64 {
	switch n := len(state.Producers); {
	case state.Floor != 0:
	case n < fragment.StreamProducersFew-1:
		return 0
	case n < fragment.StreamProducersFew:
		return 1
	}
	excess := state.EncodedMax() + changeBytesMax - producersBytesMax
	if excess <= 0 && state.Floor != 0 {
		return state.Floor
	}
	kept := state.Producers
	for ; excess > 0; kept = kept[1:] {
		excess -= kept[0].EncodedMax()
	}
	return kept[0].Version
}
