package reading

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// A window with too many rows ends earlier, and the next one begins there.
func TestWindowsHoldFewRowsAndLeaveNoneOut(t *testing.T) {
	const logs, runsMax = 500, 20
	order := rand.New(rand.NewPCG(1, 2)).Perm(logs)
	next := fragment.LogID(1)
	for from := (rowKey{}); from != lastKey; {
		w := &window{from: from, to: lastKey, runsMax: runsMax}
		for _, i := range order {
			for range 1 + i%2 { // a rebuilt index repeats rows
				w.add(foundRun{key: rowKey{Log: fragment.LogID(i + 1)}})
			}
			require.Less(t, len(w.runs), 2*runsMax)
		}
		for _, r := range w.sorted() {
			require.Equal(t, next, r.key.Log)
			next++
		}
		from = w.to
	}
	require.EqualValues(t, logs+1, next)
}
