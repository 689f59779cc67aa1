package reading

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// A window with too many rows ends earlier, and the next one begins there.
func TestWindowsHoldFewRowsAndLeaveNoneOut(t *testing.T) {
	const logs, rowsMax = 500, 20
	order := rand.New(rand.NewPCG(1, 2)).Perm(logs)
	next := fragment.LogID(1)
	for from := (rowKey{}); from != lastKey; {
		w := &window{from: from, to: lastKey, rowsMax: rowsMax}
		for _, i := range order {
			for range 1 + i%2 { // a rebuilt index repeats rows
				w.add(foundRow{key: rowKey{Log: fragment.LogID(i + 1)}})
			}
			require.Less(t, len(w.rows), 2*rowsMax)
		}
		for _, r := range w.sorted() {
			require.Equal(t, next, r.key.Log)
			next++
		}
		from = w.to
	}
	require.EqualValues(t, logs+1, next)
}
