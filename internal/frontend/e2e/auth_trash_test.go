package e2e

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

func TestARestoreCopiesOnlyTheCallersGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		root := with(w.ctx, w.token("admin", wpd.TokenConfig{}, "admin"))
		groups := logv1.NewGroupServiceClient(w.conn(0))
		w.log("a")
		for _, name := range []string{"billing", "mine1"} {
			_, err := groups.ResetGroup(root, &logv1.ResetGroupRequest{
				Name: name, Topics: []*logv1.TopicPartitions{{Topic: "a"}},
				To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: map[int32]*logv1.GivenOffset{0: {}}}},
			})
			require.NoError(t, err)
		}
		topicsOf := func(group string) (names []string) {
			answer, err := groups.GetGroup(root, &logv1.GetGroupRequest{Name: group})
			require.NoError(t, err)
			for _, topic := range answer.GetGroup().GetTopics() {
				names = append(names, topic.GetName())
			}
			return names
		}
		restore := func(as string, grants ...string) wpd.TrashRestored {
			c := w.client(1, w.token("for-"+as, wpd.TokenConfig{}, append(grants, "read:a", "create:"+as)...))
			restored, err := c.RestoreTrash(w.ctx, wpd.TrashRestore{Name: "a", As: as})
			require.NoError(t, err)
			return restored
		}
		require.NoError(t, w.Client().Delete(w.ctx, "a"))

		none := restore("none", "describe:*")
		require.Zero(t, none.Groups)
		require.Contains(t, none.Warnings[0], "2 groups are not copied")
		require.Equal(t, 1, restore("some", "group:mine*", "group:bill", "delete:a").Groups)
		require.Contains(t, w.trash(w.Client()), "a", "only the item has the offsets of the other group")
		require.Equal(t, 2, restore("all", "group:*").Groups)
		require.Equal(t, 2, restore("a").Groups, "an undo under the old name copies nothing")
		require.ElementsMatch(t, []string{"all", "a"}, topicsOf("billing"))
		require.ElementsMatch(t, []string{"some", "all", "a"}, topicsOf("mine1"))
	})
}
