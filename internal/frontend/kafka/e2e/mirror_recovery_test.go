package e2e

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The source gets no record after the recovery, so no write of the follower fails.
func TestFollowerRefillsARecoveredCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := &mirrorWorld{T: t, from: newMirrorSide(t, 1)}
		var network testcluster.Network
		serve := func(bucket string) *node.Node {
			n, err := node.Open(ctx, node.Config{Bucket: bucket, Stateless: true, Listener: network.Listen()})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, n.Close()) })
			return n
		}
		first := serve("file://" + t.TempDir())
		to, err := wpd.Dial(ctx, "node:7070", wpd.WithDialer(network.DialContext))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, to.Close()) })
		admin, err := client.DialAdmin(ctx, client.Config{Addrs: []string{"node:7070"}, Dialer: network.DialContext})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, admin.Close()) })
		has := func(topic string, records ...uint64) bool {
			_, partitions, err := admin.Topic(ctx, topic)
			var found []uint64
			for _, p := range partitions {
				found = append(found, p.GetTailLsn()-1)
			}
			return err == nil && slices.Equal(found, records)
		}

		for _, topic := range []string{"quiet", "grown"} {
			w.from.CreateTopic(topic, 1)
			w.from.produce(topic, 0, "a")
		}
		w.start(mirror.Config{Follow: true, Client: to, Admin: admin})
		w.awaitSlowly("the first records", func() bool { return has("quiet", 1) && has("grown", 1) })
		backup := "file://" + t.TempDir()
		_, err = node.Backup(ctx, first, node.BackupConfig{To: backup})
		require.NoError(t, err)

		_, err = w.from.admin.GrowTopic(ctx, "grown", 2)
		require.NoError(t, err)
		w.from.produce("quiet", 0, "b c")
		w.from.produce("grown", 1, "b c")
		complete := func() bool { return has("quiet", 3) && has("grown", 1, 2) }
		w.awaitSlowly("the later records", complete)

		require.NoError(t, first.Close())
		recovery, err := node.OpenRecovery(ctx, node.RecoverConfig{Bucket: backup, Stateless: true})
		require.NoError(t, err)
		report, err := recovery.Run(ctx)
		require.NoError(t, err)
		require.NoError(t, recovery.Close())
		require.EqualValues(t, 2, report.LogsTotal, "the recovered cluster lacks the new partition")
		serve(backup)
		w.awaitSlowly("the lost records", complete)
	})
}
