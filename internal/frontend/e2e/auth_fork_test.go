package e2e

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// TestFork: a fork needs read on its source and create on its name, and counts against the quota.
// A token without a permission on the source does not learn its name.
func TestFork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.log("orders")
		source, err := w.client(0, w.token("tester", wpd.TokenConfig{LogsMax: 1}, "read:orders", "create:test/*")).Log(w.ctx, "orders")
		require.NoError(t, err)
		_, err = source.Fork(w.ctx, "other", wpd.ForkOptions{})
		require.ErrorIs(t, err, api.ErrNotAllowed)
		fork, err := source.Fork(w.ctx, "test/a", wpd.ForkOptions{})
		require.NoError(t, err)
		_, err = fork.Fork(w.ctx, "test/b", wpd.ForkOptions{})
		require.ErrorIs(t, err, api.ErrNotAllowed)
		_, err = source.Fork(w.ctx, "test/b", wpd.ForkOptions{})
		require.ErrorAs(t, err, new(*api.LimitError))
		info, err := fork.Info(w.ctx)
		require.NoError(t, err)
		require.Equal(t, "orders", info.Fork.Source)

		fork, err = w.client(0, w.token("reader", wpd.TokenConfig{}, "read:test/*")).Log(w.ctx, "test/a")
		require.NoError(t, err)
		info, err = fork.Info(w.ctx)
		require.NoError(t, err)
		require.Equal(t, wpd.ForkInfo{SourceID: source.ID(), At: 1}, info.Fork)
	})
}

func TestForkOfTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		audit := filepath.Join(t.TempDir(), "audit")
		w := newWorld(t, 1, testcluster.WithConfig(func(_ int, c *node.Config) { c.Auth.AuditLog = audit }))
		cc, root := w.conn(0), with(w.ctx, w.root())
		topics := logv1.NewTopicServiceClient(cc)
		_, err := topics.CreateTopic(root, &logv1.CreateTopicRequest{Name: "orders", Partitions: 2})
		require.NoError(t, err)
		_, err = logv1.NewGroupServiceClient(cc).ResetGroup(root, &logv1.ResetGroupRequest{
			Name: "old", Topics: []*logv1.TopicPartitions{{Topic: "orders"}}, To: &logv1.ResetGroupRequest_Latest{Latest: true},
		})
		require.NoError(t, err)
		fork := func(token string, logsMax uint64, allow ...string) error {
			_, err := logv1.NewTopicForkServiceClient(cc).ForkTopic(with(w.ctx, w.token(token, wpd.TokenConfig{LogsMax: logsMax}, allow...)),
				&logv1.ForkTopicRequest{Source: "orders", Name: "test", Groups: []*logv1.GroupCopy{{From: "old", To: "new"}}})
			return rpc.FromStatus(err, true)
		}
		needs := []string{"read:orders", "create:test", "read:test", "group:old", "group:new"}
		for i, lacks := range needs {
			require.ErrorIs(t, fork(string(rune('a'+i)), 2, append(needs[:i:i], needs[i+1:]...)...), api.ErrNotAllowed, lacks)
		}
		require.ErrorAs(t, fork("small", 1, needs...), new(*api.LimitError))
		require.NoError(t, fork("tester", 2, needs...))
		require.Regexp(t, `"tester".*ForkTopic.*"from":"old".*"source":"orders"`, w.read(audit))

		shown, err := topics.GetTopic(with(w.ctx, w.token("reader", wpd.TokenConfig{}, "read:test")), &logv1.GetTopicRequest{Name: "test"})
		require.NoError(t, err)
		require.NotZero(t, shown.Topic.ForkOf.Id)
		require.Empty(t, shown.Topic.ForkOf.Name)
	})
}
