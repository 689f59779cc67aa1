package streams

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// A primary may use the producer, epoch and sequences of its predecessor. Those posts are no repeats. The state tells
// them apart with two kinds of entries among its producers, under names that no header can have. The stream forgets
// producers in the order of their versions, so it forgets a predecessor's before the entry that dates them.

// takenName is the entry whose Version says when the last primary took the stream. Its Epoch is that primary's generation.
const takenName = "\x00taken"

// continuedName names the entry that has the epoch and the sequence at which a primary went on with an inherited producer.
func continuedName(producer string) string {
	return fmt.Sprintf("\x00continued %.16x", sha256.Sum256([]byte(producer)))
}

// Taken returns the post that a new primary makes before its first append. Its verdict does not matter.
func Taken(g fragment.Generation) *Post {
	return &Post{Producer: takenName, Epoch: uint64(g), Generation: g}
}

// decideTaken is Decide for the post of Taken. It stores nothing if there is no producer to inherit.
func decideTaken(state *fragment.StreamState, p *Post) (Verdict, *fragment.StreamState) {
	taken := findProducer(state, takenName)
	repeated := taken != nil && taken.Epoch == p.Epoch
	if repeated || len(state.Producers) == 0 || state.Closed != 0 {
		return Duplicate, nil
	}
	change := &fragment.StreamState{Version: state.Version + 1, Floor: floorAfter(state)}
	change.Producers = []fragment.StreamProducer{{Name: takenName, Epoch: p.Epoch, Version: change.Version}}
	return Stored, change
}

// inherited returns how many sequences of a producer's epoch were used before the last primary took the stream.
func inherited(state *fragment.StreamState, last *fragment.StreamProducer) uint64 {
	taken := findProducer(state, takenName)
	if taken == nil {
		return 0
	}
	if last.Version < taken.Version {
		return last.Sequence + 1
	}
	if continued := findProducer(state, continuedName(last.Name)); continued != nil && continued.Epoch == last.Epoch {
		return continued.Sequence
	}
	return 0
}

// findProducer returns nil if the stream does not know the name.
func findProducer(state *fragment.StreamState, name string) *fragment.StreamProducer {
	i := slices.IndexFunc(state.Producers, func(x fragment.StreamProducer) bool { return x.Name == name })
	if i < 0 {
		return nil
	}
	return &state.Producers[i]
}
