package e2e

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestTokensOfALogCoverItsSnapshots(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		source := w.log("orders")
		as := func(name, log string, allow ...string) *wpd.Log {
			l, err := w.client(0, w.token(name, wpd.TokenConfig{LogsMax: 1}, allow...)).Log(w.ctx, log)
			require.NoError(t, err)
			return l
		}
		save := func(l *wpd.Log) (wpd.SnapshotInfo, error) {
			return l.SaveSnapshot(w.ctx, wpd.Through(0), strings.NewReader("state"), wpd.SnapshotOptions{})
		}
		for _, permissions := range []string{"append,read", "trim,read"} {
			_, err := save(as(permissions[:4], "orders", permissions+":orders"))
			require.ErrorIs(t, err, api.ErrNotAllowed)
		}
		info, err := save(as("primary", "orders", "append,read,trim:orders"))
		require.NoError(t, err)
		_, err = as("producer", "orders", "append,trim:orders").OpenSnapshot(w.ctx)
		require.ErrorIs(t, err, api.ErrNotAllowed)

		_, err = source.Fork(w.ctx, "copy", wpd.ForkOptions{})
		require.NoError(t, err)
		for _, name := range []string{"orders", "copy"} {
			s, err := as("reader-of-"+name, name, "read:"+name).OpenSnapshot(w.ctx)
			require.NoError(t, err)
			state, err := io.ReadAll(s)
			require.NoError(t, err)
			require.Equal(t, "state", string(state))
			require.NoError(t, s.Close())
		}

		logs, id := logv1.NewLogServiceClient(w.conn(0)), uint64(info.ID)
		stream, err := logs.Read(with(w.ctx, w.token("other", wpd.TokenConfig{}, "admin:other*")), &logv1.ReadRequest{LogId: id})
		require.NoError(t, err)
		_, err = stream.Recv()
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrNotAllowed)
		require.NotContains(t, err.Error(), "orders")
		_, err = logs.OpenProducer(with(w.ctx, w.token("owner", wpd.TokenConfig{}, "admin:orders")), &logv1.OpenProducerRequest{LogId: id})
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrNotAllowed, "the snapshot is committed")
		_, err = logs.TrimLog(with(w.ctx, w.root()), &logv1.TrimLogRequest{LogId: id, BeforeLsn: 2})
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrNotFound)
		_, err = logs.DeleteLog(with(w.ctx, w.root()), &logv1.DeleteLogRequest{LogId: id})
		require.ErrorIs(t, rpc.FromStatus(err, true), api.ErrNotFound)
	})
}
