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

func TestOverrideThatChangesATopicNeedsAdmin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Auth.AuditLog = audit }))
		plain := w.client(0, w.token("plain", wpd.TokenConfig{}, "create:orders", "append:orders")).Service().Imports()
		owner := w.client(0, w.token("owner", wpd.TokenConfig{}, "admin:orders")).Service().Imports()
		created, err := plain.Create(w.ctx, importing.Spec{Name: "orders", Source: importing.MirrorSourcePrefix + "c", First: []wpd.LSN{1}, Topic: true})
		require.NoError(t, err)
		set := func(s importing.Service, version uint64, overrides ...string) error {
			return s.SetMirrorState(w.ctx, created.Logs[0], version, importing.MirrorState{Overrides: overrides})
		}
		require.ErrorIs(t, set(plain, 1, "retention=1"), api.ErrInvalid)
		require.ErrorIs(t, set(plain, 1, "retention.ms=1"), api.ErrNotAllowed)
		require.NoError(t, set(plain, 1, "retention.ms=-1"))
		require.ErrorAs(t, set(owner, 1), new(*api.StaleError))
		require.ErrorIs(t, set(plain, 2), api.ErrNotAllowed)
		require.NoError(t, set(owner, 2, "retention.ms=1"))
		require.NoError(t, plain.SetMirrorState(w.ctx, created.Logs[0], 3, importing.MirrorState{Overrides: []string{"retention.ms=1"}, StopCause: "diverged", StopReason: "r"}))
		require.Regexp(t, `"owner".*SetMirrorState`, w.read(audit))
	})
}
