package node_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// TestForwardedBatchesKeepTheirOrder: a batch that could be forwarded at once stays behind an
// earlier one that is still queued. They have different producers, so only the router orders them.
func TestForwardedBatchesKeepTheirOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		link := testcluster.Link{Delay: 5 * time.Millisecond}
		c := testcluster.New(t, 3, testcluster.WithLinks(link, link))
		writer, other := c.Node(0).Node(), node.Router(c.Node(1).Node())
		_, err := writer.Client().Create(ctx, "a", wpd.LogConfig{})
		require.NoError(t, err)
		_, err = writer.MoveLog(ctx, "a", c.Node(0).Name)
		require.NoError(t, err)
		log, err := writer.Logs().Lookup(ctx, "a")
		require.NoError(t, err)
		var batches [3]api.AppendRequest
		for i := range batches {
			o, err := writer.Logs().OpenProducer(ctx, api.OpenRequest{Log: log})
			require.NoError(t, err)
			batches[i] = api.AppendRequest{Log: log, Batch: text(o, 1, "x")}
		}
		send := func(ctx context.Context, r api.AppendRequest, answers chan answer) {
			require.NoError(t, other.Append(ctx, r, func(ack api.Ack, err error) { answers <- answer{ack, err} }))
		}

		// This batch times out while the node connects to the writer. It blocks the log's
		// queue until its answer is received.
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		blocker, first, second := make(chan answer), make(chan answer, 1), make(chan answer, 1)
		send(short, batches[0], blocker)
		send(ctx, batches[1], first)
		time.Sleep(time.Second) // the connection is made
		send(ctx, batches[2], second)
		time.Sleep(time.Second)
		answered := len(first)
		require.ErrorIs(t, (<-blocker).err, api.ErrUnavailable)
		require.Zero(t, answered, "the first batch was queued")

		a, b := <-first, <-second
		require.NoError(t, a.err)
		require.NoError(t, b.err)
		require.Less(t, a.ack.From, b.ack.From, "the second batch overtook the first")
	})
}
