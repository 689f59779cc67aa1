package e2e

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

func TestImportCountsAgainstTheQuotaAndIsAudited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Auth.AuditLog = audit }))
		imports := w.client(0, w.token("restorer", wpd.TokenConfig{LogsMax: 2}, "create:orders", "append:orders")).Service().Imports()
		spec := importing.Spec{Name: "orders", Source: "a backup", First: []wpd.LSN{1, 1, 1}, Topic: true}
		_, err := imports.Create(w.ctx, spec)
		require.ErrorAs(t, err, new(*api.LimitError))
		spec.First = spec.First[:2]
		created, err := imports.Create(w.ctx, spec)
		require.NoError(t, err)
		_, err = imports.Open(w.ctx, created.Logs[1])
		require.NoError(t, err)
		require.NoError(t, imports.Promote(w.ctx, created.Logs[1]))
		require.Regexp(t, `(?s)"restorer".*CreateImport.*"source":"a backup".*OpenImport.*PromoteImport`, w.read(audit))
	})
}
