package groups

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistoryBoundsAndGaps(t *testing.T) {
	var h history
	at, key := time.Unix(1e9, 0), pair{1, 1}
	add := func(steps time.Duration, sample map[pair]int64, complete bool) {
		at = at.Add(steps * sampleEvery)
		h.add(at, sample, complete)
	}
	for i := range int64(300) {
		add(1, map[pair]int64{key: i}, true)
	}
	add(1, map[pair]int64{}, false)
	add(2, map[pair]int64{key: 7}, true)
	require.Equal(t, []int64{299, unknownLag, unknownLag, 7}, h.of(key).Lags[samplesMax-4:])
	require.Equal(t, samplesMax, cap(h.lags[key]))

	many := map[pair]int64{key: 0}
	for i := range uint64(historiesMax + 10) {
		many[pair{i, 2}] = 5
	}
	add(1, many, true)
	require.Len(t, h.lags, historiesMax)
	require.NotNil(t, h.of(key), "it had the highest lag")
	add(1, map[pair]int64{key: 1}, true)
	require.Len(t, h.lags, 1)
	add(-5, map[pair]int64{key: 2}, true)
	require.Equal(t, []int64{2}, h.of(key).Lags, "the clock was set back")
}
