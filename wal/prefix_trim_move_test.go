package wal_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The reader's node sees the log's later chain before the trimmed entries on its earlier one.
func TestPrefixReadReportsATrimBeforeAMove(t *testing.T) {
	inPrefixGroup(t, func(g *group) {
		a, b, c := g.node("a"), g.node("b"), g.node("c")
		g.plainWriter(a, "p/on-a").puts(1)
		g.plainWriter(b, "p/on-b").puts(1)
		w := g.plainWriter(a, "p/x")
		r := c.readPrefix(newReadModel("")).drain()
		g.wires.hold("c", "a")
		w.puts(2)
		require.NoError(g, a.Trim(g.Context(), logservice.Trim{Log: w.id, Before: 3}))
		w.moveTo(b)
		w.puts(2)

		_, err := r.page()
		var trim *api.PrefixTrimError
		require.ErrorAs(g, err, &trim)
		require.Equal(g, api.PrefixTrim{Name: "p/x", Log: w.id, From: 1, To: 3}, trim.Trim)
		g.wires.mend()
		r.drain().has(w.id, w.all[2:]...)
	})
}
