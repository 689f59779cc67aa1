package testcluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestForward: what the client of a node appends to a log that another node writes
// gets there through the first one, also while the log is handed over to a third:
// each entry once, in order.
func TestForward(t *testing.T) {
	const entries = 400
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m := newMeters(3)
		c := New(t, 3, WithConfig(m.config))
		const here, first, second = 0, 1, 2
		log, err := c.Node(here).Client().Create(ctx, "a", wpd.LogConfig{})
		require.NoError(t, err)
		move := func(to int) error {
			_, err := c.Node(here).Node().MoveLog(ctx, "a", c.Node(to).Name)
			return err
		}
		require.NoError(t, move(first))
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		moved := make(chan error, 1)
		var pending []*wpd.Pending
		for i := range entries {
			if i == entries/2 {
				go func() { moved <- move(second) }()
			}
			pending = append(pending, w.AppendAsync(ctx, wpd.Entry{Data: fmt.Append(nil, i)}))
			time.Sleep(500 * time.Microsecond) // less than an append takes: some are always under way
		}
		for i, p := range pending {
			at, err := p.Wait(ctx)
			require.NoError(t, err)
			require.EqualValues(t, i+1, at)
		}
		require.NoError(t, <-moved)
		require.NoError(t, w.Close())
		next := 0
		for e, err := range log.Read(ctx, wpd.Earliest, wpd.Linearizable()) {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(next), string(e.Data))
			next++
		}
		require.Equal(t, entries, next)

		const appended = "wpd_wal_appended_entries_total"
		require.Zero(t, m.sum(t, here, appended), "it has never written the log")
		require.Positive(t, m.sum(t, first, appended))
		require.Positive(t, m.sum(t, second, appended))
	})
}

// TestForwardToCutOff: the leader has a log written by a node that has just been cut
// off from it. A node that forwards there is refused, and gets another writer.
func TestForwardToCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3, WithConfig(func(i int, conf *node.Config) { conf.Cluster.Zone = fmt.Sprint("zone-", i) }))
		leader := c.Leader()
		rest := c.others(leader)
		here, chosen := rest[0], rest[1]
		log, err := c.Node(here).Client().Create(t.Context(), "a", wpd.LogConfig{Zone: fmt.Sprint("zone-", chosen)})
		require.NoError(t, err)
		c.Partition(c.Names(leader), c.Names(chosen))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		w, err := openWriter(ctx, log)
		require.NoError(t, err)
		at, err := w.Append(ctx, []byte("first"))
		require.NoError(t, err)
		require.EqualValues(t, 1, at)
		require.NotEqual(t, chosen, c.Writer("a"))
		require.NoError(t, w.Close())
	})
}
