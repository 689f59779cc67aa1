package testcluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// writeAndCut appends to log a in a cluster that cuts often, and collects only when asked.
func writeAndCut(t *testing.T, nodes int) (*Cluster, Load) {
	c := New(t, nodes, WithConfig(func(_ int, c *node.Config) { c.Log.CutFragments, c.GC.Interval = 2, -1 }))
	load := Load{Ledger: NewLedger(1, nil), Logs: []string{"a"}, Named: 1, Rounds: 10, Pause: time.Second}
	require.NoError(t, load.Run(t.Context(), c.Client()))
	return c, load
}

func requireAllReadable(t *testing.T, through *Node, load Load) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	all, err := readLogs(ctx, through.Client(), load.Logs, load.Ledger)
	require.NoError(t, err)
	require.NoError(t, Check(load.Ledger, all, Expect{AcknowledgedMin: 10}).Err())
}

// TestReadPacksOfSeveralCompactions: the packs of different compactions have the same numbers,
// and a log's slices in them have the same offset. Reads with a warm cache tell them apart.
func TestReadPacksOfSeveralCompactions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, load := writeAndCut(t, 1)
		for load.Life = 1; load.Life <= 3; load.Life++ {
			report, err := c.Node(0).Client().RunGC(t.Context())
			require.NoError(t, err)
			require.Positive(t, report.Compactions)
			requireAllReadable(t, c.Node(0), load)
			require.NoError(t, load.Run(t.Context(), c.Client()))
		}
	})
}

// TestCutOffNodeReportsNoLoss: a node reaches the bucket but not its peers, which collect all
// that its metadata point to. It is unavailable until it has caught up.
func TestCutOffNodeReportsNoLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, load := writeAndCut(t, 3)
		writer, leader := c.Writer("a"), c.Leader()
		stale := slices.IndexFunc(c.All(), func(i int) bool { return i != writer && i != leader })
		log, err := c.Node(stale).Client().Log(t.Context(), "a")
		require.NoError(t, err)
		c.Partition(c.Names(stale), c.Names((stale+1)%3, (stale+2)%3))
		report, err := c.Node(writer).Client().RunGC(t.Context())
		require.NoError(t, err)
		require.Positive(t, report.DeletedObjects)

		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r, err := log.Reader(ctx, wpd.Earliest)
		if err == nil {
			_, err = r.NextBatch(ctx)
			require.NoError(t, r.Close())
		}
		require.ErrorIs(t, err, wpd.ErrUnavailable)

		c.Heal()
		c.AwaitReady()
		requireAllReadable(t, c.Node(stale), load)
	})
}
