package testcluster_test

import (
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// An HTTP client reports a connection that the store has closed with an error that wraps io.EOF.
func TestBrokenConnectionToTheStoreIsNotTheEndOfALog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		log, err := c.Node(0).Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = writer.Append(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.NoError(t, writer.Close())
		c.Stop(0)
		c.Start(0)
		c.AwaitReady()

		log, err = c.Node(0).Node().Client().Log(t.Context(), "a")
		require.NoError(t, err)
		reader, err := log.Reader(t.Context(), wpd.Earliest)
		require.NoError(t, err)
		defer reader.Close()
		broken := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "chains/", Before: fmt.Errorf("request send failed: %w", io.EOF)})
		_, err = reader.Next(t.Context())
		require.Positive(t, broken.Hits())
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.NotErrorIs(t, err, io.EOF)

		broken.Remove()
		e, err := reader.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, "x", string(e.Data))
	})
}
