package cluster

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestOnlySteadyLogsCount(t *testing.T) {
	const mb = 10_000_000 // in one interval: 1 MB/s
	steps := map[fragment.LogID][]uint64{
		1: {mb, mb, mb, mb, mb, mb},
		2: {0, mb, 2 * mb, 4 * mb, 2 * mb, 4 * mb}, // it varies
		3: {0, 0, 9 * mb, 9 * mb, 9 * mb, 0},       // a burst
		4: {mb, mb, mb, mb, 50 * mb, mb},           // a burst on top
		5: {900, 900, 900, 900, 900, 900},          // a trickle
	}
	var tracker RateTracker
	counters := make(map[fragment.LogID]uint64)
	var busiest []LogRate
	var sum uint64
	for i := range 6 {
		for log, s := range steps {
			counters[log] += s[i]
		}
		busiest, sum = tracker.Sample(maps.All(counters))
		require.Equal(t, i < rateSamples-1, len(busiest) == 0, "sample %d", i)
	}
	require.Equal(t, []LogRate{{2, 3_000_000}, {1, 1_000_000}}, busiest)
	require.EqualValues(t, 4_000_000, sum)

	busiest, _ = tracker.Sample(maps.All(map[fragment.LogID]uint64{1: mb}))
	require.Empty(t, busiest, "a counter that begins anew")
	require.Len(t, tracker.logs, 1)
}

func TestBusiestAreBounded(t *testing.T) {
	var tracker RateTracker
	for i := range uint64(rateSamples) {
		busiest, sum := tracker.Sample(func(yield func(fragment.LogID, uint64) bool) {
			for log := uint64(1); log <= 100 && yield(fragment.LogID(log), i*log*100_000); log++ {
			}
		})
		if i == rateSamples-1 {
			require.Len(t, busiest, busiestLogsMax)
			require.Equal(t, LogRate{100, 1_000_000}, busiest[0])
			require.EqualValues(t, 5050*10_000, sum)
		}
	}
}
