package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestDrainedNodeIsNotReadyWithoutAWriterNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		a := adminAt(t, c, 0)
		require.NoError(t, drainSoon(t, a, "n1"))
		require.NoError(t, c.Node(0).Node().Ready(t.Context()))
		require.NoError(t, drainSoon(t, a, "n2"))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorContains(t, c.Node(2).Node().DrainNode(ctx, "n3", func(uint64) error { return nil }), "no majority")

		for i := range 3 {
			err := c.Node(i).Node().Ready(t.Context())
			require.ErrorIs(t, err, api.ErrUnavailable)
			require.ErrorContains(t, err, "wpd cluster fill")
		}
		require.NoError(t, a.FillNode(t.Context(), "n1"))
		c.AwaitReady()
		requireWrites(t, c, 2, "a")
	})
}
