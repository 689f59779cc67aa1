package wpd_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// TestMissingCallsHaveNoEffect uses another program's service, which has only the methods of api.Service.
func TestMissingCallsHaveNoEffect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		m := newModel()
		c := wpd.NewClient(struct{ api.Service }{m}, m.close)
		defer c.Close()
		log, err := c.Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		writer, err := log.Writer(ctx, wpd.StopOnError())
		require.NoError(t, err)

		part := wpd.Part{Writer: writer, Entries: []wpd.Entry{{Data: []byte("a")}}}
		_, err = c.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{part}})
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "api.Transactions")
		require.NoError(t, writer.Err())

		_, err = c.ResumeRetention(ctx)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorIs(t, c.Erase(ctx, "missing"), wpd.ErrInvalid)
	})
}

func TestNewClientMakesNoCall(t *testing.T) {
	var none *client.Service
	for _, service := range []api.Service{none, &client.Service{}, struct{ *client.Service }{}} {
		require.NoError(t, wpd.NewClient(service).Close())
	}
}
