package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestDraw: a seed draws the same every time, another one something else, and nothing
// is done to the same part of a cluster twice at a time.
func TestDraw(t *testing.T) {
	told := make(map[string]uint64)
	for seed := range uint64(200) {
		all := draw(rand.New(rand.NewPCG(seed, 0)), 3+int(seed%3))
		require.Greater(t, len(all), storms*faultsMax/2)
		for i, e := range all {
			require.Less(t, e.at, e.until)
			for _, other := range all[:i] {
				require.False(t, e.collides(other), "%v\n%v", other, e)
				require.LessOrEqual(t, other.at, e.at)
			}
		}
		again := draw(rand.New(rand.NewPCG(seed, 0)), 3+int(seed%3))
		require.Equal(t, fmt.Sprint(all), fmt.Sprint(again))
		require.NotContains(t, told, fmt.Sprint(all))
		told[fmt.Sprint(all)] = seed
	}
}
