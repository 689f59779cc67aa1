package node_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The lagging node still takes the log's former chain for its last. A mark of that chain would be refused later.
func TestOffsetOfALaggingNodeStaysValid(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		c.create("s", wpd.DurabilityBucket)
		writer := c.Leader()
		leader := c.Node(writer)
		lagging := (writer + 1) % 3
		_, err := leader.Node().MoveLog(t.Context(), "s", leader.Name)
		require.NoError(t, err)
		time.Sleep(time.Second) // the node has heard of the move
		first := nextOffset(c.want(204, lagging, "POST", "s", "1"))
		require.Equal(t, first, nextOffset(c.want(200, writer, "HEAD", "s", "")))
		require.Contains(t, first, "h")

		c.CutPort(testcluster.Stalled, leader.Name, c.Node(lagging).RaftAddr())
		log, err := leader.Client().Log(t.Context(), "s")
		require.NoError(t, err)
		err = log.Configure(t.Context(), func(config *wpd.LogConfig) { config.Dedicated = true })
		require.NoError(t, err)
		time.Sleep(time.Second) // the log is on a chain of its own
		second := nextOffset(c.want(204, lagging, "POST", "s", "2"))
		require.NotContains(t, second, "h", "the node lags")
		c.Heal()
		for _, at := range c.All() {
			c.want(200, at, "GET", "s?offset="+first, "")
			c.want(200, at, "GET", "s?offset="+second, "")
		}
		c.Await("the node marks offsets again", func() bool {
			return nextOffset(c.want(200, lagging, "HEAD", "s", "")) == nextOffset(c.want(200, writer, "HEAD", "s", ""))
		})
	})
}
