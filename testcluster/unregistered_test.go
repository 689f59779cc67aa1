package testcluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The leader adds a node to the Raft group, but cannot reach its Raft port. So the node never gets into the metadata.
func TestRemoveNodeThatNeverRegistered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		late := c.add(0)
		c.Net.Host(late.Name)
		for _, name := range c.Names(0, 1, 2) {
			c.CutPort(Stalled, name, late.RaftAddr())
		}
		starting, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		require.ErrorContains(t, late.Start(starting), "wait for a leader")

		follower := c.Node((c.Leader() + 1) % 3).Node()
		listed, err := follower.Nodes(t.Context())
		require.NoError(t, err)
		require.Len(t, listed, 3)
		identity, err := follower.RemoveNode(t.Context(), late.Name)
		require.NoError(t, err)
		require.Regexp(t, "^"+late.Name+"-", identity)
		_, err = c.Node(c.Leader()).Node().RemoveNode(t.Context(), identity)
		require.ErrorIs(t, err, wpd.ErrNotFound)
	})
}
