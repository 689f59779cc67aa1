package wal_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/wal/api"
)

// TestLinearizableIsTheWriters: a fragment is in the bucket, and its writer does
// not know, since the answer to the create is lost. A node that sees it there must not
// tell a linearizable tail by it as long as the writer may tell one without it.
func TestLinearizableIsTheWriters(t *testing.T) {
	inGroup(t, func(g *group) {
		a, b := g.node("a"), g.node("b")
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		w.puts(3)
		strict := api.Level{Linearizable: true}
		tail := func(m *member, level api.Level) (int, error) {
			lsn, _, err := m.Tail(g.Context(), id, level)
			return int(lsn), err
		}
		is := func(want int, m *member, level api.Level) {
			g.Helper()
			lsn, err := tail(m, level)
			require.NoError(g, err)
			require.Equal(g, want, lsn)
		}
		is(4, b, strict)

		o := a.producer(id, "p")
		lost := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", After: blobtest.ErrFault, Count: 1})
		again := a.faults.Add(blobtest.Fault{Hang: true}) // or it would find out
		x := a.send(id, batch(o, 1, "four"))
		x.waits()
		require.Equal(g, 1, lost.Hits())
		is(4, a, strict)

		// The bucket shows more to who can't ask the writer, and may show it; but
		// not as what the log is.
		g.wires.cut("b", "a")
		time.Sleep(time.Minute)
		is(5, b, api.Level{MaxLag: time.Second})
		_, err := tail(b, strict)
		require.ErrorIs(g, err, api.ErrUnavailable)
		is(4, a, strict)

		// When it can ask, the writer finds out first what is there.
		g.wires.mend()
		time.AfterFunc(time.Second, again.Release)
		begun := time.Now()
		is(5, b, strict)
		require.GreaterOrEqual(g, time.Since(begun), time.Second)
		is(5, a, strict)
		x.at(4)
		require.Equal(g, append(w.all, "four"), b.all(id, strict))
	}, "a", "b")
}
