package streams

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// TestProducersThatAreRemembered posts with ever new producers, whose names have 250 bytes.
func TestProducersThatAreRemembered(t *testing.T) {
	const posts = 3600
	for name, c := range map[string]struct {
		withoutFloor, remembered int // the first changes are as releases stored them below feature level 4
	}{"new": {0, 3484}, "upgraded when full": {2000, 1024 + 1600}} {
		t.Run(name, func(t *testing.T) {
			var state *fragment.StreamState
			var changes []*fragment.StreamState
			decide := func(producer int, sequence uint64) (Result, *fragment.StreamState) {
				return Decide(state, 1, &Post{Producer: fmt.Sprintf("%0250d", producer), Sequence: sequence})
			}
			for i := range posts {
				_, change := decide(i, 0)
				if i < c.withoutFloor {
					change.Floor = 0
				}
				state, changes = state.Merge(change), append(changes, change)
			}
			require.Len(t, state.Producers, c.remembered)
			require.LessOrEqual(t, state.EncodedMax(), producersBytesMax)
			require.NotZero(t, state.Floor)
			r, _ := decide(posts-c.remembered, 0)
			require.Equal(t, Duplicate, r.Verdict)
			r, _ = decide(posts-c.remembered-1, 1)
			require.Equal(t, Forgotten, r.Verdict)

			// Sealers and readers merge the changes in other groups.
			var parts [30]*fragment.StreamState
			for i, change := range changes {
				parts[i*len(parts)/posts] = parts[i*len(parts)/posts].Merge(change)
			}
			var merged *fragment.StreamState
			for _, i := range rand.Perm(len(parts)) {
				merged = merged.Merge(parts[i]).Merge(parts[i/2])
			}
			require.Equal(t, state, merged)
		})
	}
}
