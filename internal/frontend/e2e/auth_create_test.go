package e2e

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestExistOkNeedsCreateOnlyToCreate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		logs := logv1.NewLogServiceClient(w.conn(0))
		create := func(ctx context.Context, name string, config *logv1.LogConfig) (uint64, error) {
			m, err := logs.CreateLog(ctx, &logv1.CreateLogRequest{Name: name, Config: config, ExistOk: true})
			return m.GetLog().GetId(), rpc.FromStatus(err, true)
		}
		appender := with(w.ctx, w.token("appender", wpd.TokenConfig{}, "append:chat/*"))
		creator := with(w.ctx, w.token("creator", wpd.TokenConfig{}, "create:chat/*"))

		_, err := create(appender, "chat/a", nil)
		require.ErrorIs(t, err, api.ErrNotAllowed)
		id, err := create(creator, "chat/a", &logv1.LogConfig{ContentType: "application/json"})
		require.NoError(t, err)
		for _, ctx := range []context.Context{appender, creator} {
			again, err := create(ctx, "chat/a", &logv1.LogConfig{ContentType: "text/plain"})
			require.NoError(t, err)
			require.Equal(t, id, again)
		}
		log, err := w.Client().Log(w.ctx, "chat/a")
		require.NoError(t, err)
		config, err := log.Config(w.ctx)
		require.NoError(t, err)
		require.Equal(t, "application/json", config.ContentType)

		_, err = create(appender, "chat/a", &logv1.LogConfig{Encrypt: true})
		require.ErrorContains(t, err, "exists and is not encrypted")

		w.log("secret")
		for _, name := range []string{"secret", "missing"} {
			_, err = create(creator, name, nil)
			require.ErrorIs(t, err, api.ErrNotAllowed, "the answer does not tell whether the log exists")
		}
	})
}
