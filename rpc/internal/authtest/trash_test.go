package authtest

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func (w *world) trash(c *wpd.Client) (owners map[string]string) {
	owners = make(map[string]string)
	for item, err := range c.Trash(w.ctx, "") {
		require.NoError(w.t, err)
		owners[item.Name] = item.By
	}
	return owners
}

func TestTrashOfTenants(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 3, testcluster.WithConfig(func(i int, c *node.Config) {
			if i == 1 {
				c.Auth.AuditLog = audit
			}
		}))
		secret := w.token("ann", wpd.TokenConfig{}, "admin:ann/*")
		ann := w.client(1, secret)
		w.log("bob/a")
		require.NoError(t, w.Client().Delete(w.ctx, "bob/a"))
		// Node 0 writes the log, so node 1 forwards its deletion.
		_, err := logv1.NewLogServiceClient(w.conn(1)).DeleteLog(with(w.ctx, secret), &logv1.DeleteLogRequest{LogId: uint64(w.log("ann/a").ID()), TrashOwner: "bob"})
		require.NoError(t, err)
		require.Equal(t, map[string]string{"ann/a": "ann", "bob/a": ""}, w.trash(w.Client()))
		require.Equal(t, map[string]string{"ann/a": "ann"}, w.trash(ann))

		for _, r := range []wpd.TrashRestore{{Name: "bob/a", As: "ann/stolen"}, {Name: "bob/none", As: "ann/stolen"}, {Name: "ann/a", As: "bob/b"}} {
			_, err := ann.RestoreTrash(w.ctx, r)
			require.ErrorIs(t, err, wpd.ErrNotAllowed, r)
		}
		var bobs wpd.TrashItem
		for bobs, err = range w.Client().Trash(w.ctx, "bob/") {
			require.NoError(t, err)
		}
		_, err = ann.RestoreTrash(w.ctx, wpd.TrashRestore{Name: "ann/a", ID: bobs.ID})
		require.ErrorIs(t, err, wpd.ErrNotFound)
		_, err = ann.PurgeTrash(w.ctx, "ann/a", bobs.ID)
		require.ErrorIs(t, err, wpd.ErrNotFound)

		reader := w.client(1, w.token("reader", wpd.TokenConfig{}, "read:*", "create:copy"))
		_, err = reader.RestoreTrash(w.ctx, wpd.TrashRestore{Name: "ann/a", As: "copy"})
		require.NoError(t, err)
		require.Contains(t, w.trash(ann), "ann/a", "the reader may not purge it")

		limited := w.client(1, w.token("limited", wpd.TokenConfig{LogsMax: 1}, "read:*", "create:*"))
		_, err = limited.RestoreTrash(w.ctx, wpd.TrashRestore{Name: "ann/a"})
		require.NoError(t, err)
		_, err = limited.RestoreTrash(w.ctx, wpd.TrashRestore{Name: "bob/a"})
		require.ErrorAs(t, err, new(*wpd.LimitError))
		require.Regexp(t, `"limited".*RestoreTrash.*"name":"ann/a".*"result":"ok"`, w.read(audit))
	})
}
