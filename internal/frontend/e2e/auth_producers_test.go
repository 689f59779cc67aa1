package e2e

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestDeletionOfAProducerIsAudited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Auth.AuditLog = audit }))
		w.log("orders")
		log, err := w.client(0, w.token("importer", wpd.TokenConfig{}, "append:orders")).Log(w.ctx, "orders")
		require.NoError(t, err)
		writer, err := log.Writer(w.ctx, wpd.ProducerID("monday"))
		require.NoError(t, err)
		require.NoError(t, writer.Close())

		asReader, err := w.client(0, w.token("reader", wpd.TokenConfig{}, "read:orders")).Log(w.ctx, "orders")
		require.NoError(t, err)
		require.ErrorIs(t, asReader.DeleteProducer(w.ctx, "monday"), wpd.ErrNotAllowed)
		require.NoError(t, log.DeleteProducer(w.ctx, "monday"))
		require.Regexp(t, `"importer".*DeleteProducer.*"orders".*"name":"monday"`, w.read(audit))
	})
}
