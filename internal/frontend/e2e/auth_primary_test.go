package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestPrimaryWithOnlyAppend(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.log("orders/a")
		client := w.client(0, w.token("primary", wpd.TokenConfig{}, "append:orders/*"))
		_, err := client.CreateOrOpen(w.ctx, "orders/b", wpd.LogConfig{})
		require.ErrorIs(t, err, wpd.ErrNotAllowed)
		log, err := client.CreateOrOpen(w.ctx, "orders/a", wpd.LogConfig{})
		require.NoError(t, err)

		writer, err := log.Writer(w.ctx, wpd.Exclusive())
		require.NoError(t, err)
		require.NoError(t, writer.Confirm(w.ctx))
		done := writer.Done()
		require.NoError(t, w.Client().RevokeToken(w.ctx, "primary"))
		<-done
		require.ErrorIs(t, writer.Err(), wpd.ErrUnauthenticated)
	})
}
