package segment

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestTallyFindsTheRowsBetweenTwoObjects(t *testing.T) {
	const objects = 600
	rnd := rand.New(rand.NewPCG(1, 2))
	tally := newTally(1)
	for n := uint64(1); n < objects; n++ {
		for _, log := range rnd.Perm(50)[:rnd.IntN(20)] {
			tally.addRow(stay{log: fragment.LogID(log), attachment: 1}, fragment.Row{N: n})
		}
		tally.to = n + 1
	}
	require.Greater(t, tally.recent.from, uint64(1), "the older rows need the other way")
	require.LessOrEqual(t, len(tally.recent.rows), 2*recentRowsMin)
	for from := uint64(1); from <= objects; from++ {
		to := from + rnd.Uint64N(9)
		var want []fragment.IndexLog
		for k, rows := range tally.rows {
			l := fragment.IndexLog{Log: k.log, Attachment: k.attachment}
			for _, row := range rows {
				if from <= row.N && row.N < to {
					l.Rows = append(l.Rows, row)
				}
			}
			if len(l.Rows) > 0 {
				want = append(want, l)
			}
		}
		require.ElementsMatch(t, want, tally.between(from, to), "objects [%d, %d)", from, to)
	}
}
