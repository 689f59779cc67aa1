package e2e

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestAppendIfUnderTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 3, testcluster.WithConfig(func(i int, c *node.Config) {
			if i == 1 {
				c.Auth.AuditLog = audit
			}
		}))
		entries := logv1.NewEntryServiceClient(w.conn(1))
		first := func(ctx context.Context, log, data string) error {
			a, err := entries.AppendIf(ctx, &logv1.AppendIfRequest{Log: log, Entries: texts(data), IfTail: 1, Id: "one", Create: &logv1.LogConfig{}})
			if err == nil {
				require.EqualValues(t, 2, a.GetToLsn())
			}
			return rpc.FromStatus(err, true)
		}
		audited := func() int { return strings.Count(w.read(audit), "EntryService/AppendIf") }

		appender := with(w.ctx, w.token("appender", wpd.TokenConfig{}, "append:*"))
		w.log("existing")
		require.NoError(t, first(appender, "existing", "x"), "an existing log needs no permission to create")
		require.NoError(t, first(appender, "existing", "x"), "a repeat needs no permission to read")
		require.Zero(t, audited())
		require.ErrorIs(t, first(appender, "new", "x"), api.ErrNotAllowed)
		_, err := w.Client().Log(w.ctx, "new")
		require.ErrorIs(t, err, api.ErrNotFound)
		require.Equal(t, 1, audited())

		creator := with(w.ctx, w.token("creator", wpd.TokenConfig{LogsMax: 1, AppendBytesPerSec: 1000}, "create,append:*"))
		began := time.Now()
		require.NoError(t, first(creator, "new", strings.Repeat("x", 4000)))
		require.GreaterOrEqual(t, time.Since(began), 3*time.Second)
		require.Equal(t, 2, audited())
		require.Contains(t, w.read(audit), `"log":"new","request":{"create":true},"result":"ok"`)
		require.ErrorAs(t, first(creator, "second", "x"), new(*api.LimitError))
	})
}
