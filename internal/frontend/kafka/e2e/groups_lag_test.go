package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A commit may name any offset, also one outside of its partition.
func TestLagAtTheBoundsOfAPartition(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(10)
		log, err := w.Client().Log(w.Context(), "t~0")
		require.NoError(w, err)
		require.NoError(w, log.Trim(w.Context(), 4)) // offset 3 is the first
		m, admin := w.member("g"), w.admin(0)
		for _, c := range []struct{ offset, lag, trimmed int64 }{{2, 8, 1}, {3, 7, 0}, {9, 1, 0}, {10, 0, 0}, {11, 0, 0}} {
			require.NoError(w, m.commit(c.offset, 0))
			topic := w.show(admin, "g").Topics[0]
			require.EqualValues(w, c.lag, topic.Partitions[0].Lag, "at %d", c.offset)
			require.EqualValues(w, c.lag, topic.Lag, "at %d", c.offset)
			require.EqualValues(w, c.trimmed, topic.Trimmed, "at %d", c.offset)
		}
	})
}
