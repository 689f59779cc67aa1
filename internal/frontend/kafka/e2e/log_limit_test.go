package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// Only the third node has a limit, and only the others are asked. The limit belongs to the process, so this test is not parallel.
func TestLogsBeyondTheSmallestNodesMemoryAreRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := kafkatest.Start(t, 3, func(c *node.Config) { c.Kafka.AutoCreate = true }, testcluster.WithEncryption())
		used := func(i int) float64 {
			s, err := c.Node(i).Node().Status(ctx)
			require.NoError(t, err)
			return s.GetLogsUsedRatio()
		}
		restartWith := func(logBytes int64) {
			c.Stop(2)
			memlimit.Set(&memlimit.Limit{Total: 160 << 20, InUseMax: 60 << 20, Logs: logBytes, InUse: func() int64 { return 0 }})
			defer memlimit.Set(nil)
			c.Start(2)
			c.Await("the others know the limit", func() bool { return used(0) == used(2) && used(1) == used(2) })
		}
		client := c.Dial(testcluster.ClientHost, 0)
		require.NoError(t, client.SetTrashWindow(ctx, time.Hour))
		c.CreateTopic("t", 2)
		appendTo := func(name string, tail wpd.LSN) error {
			_, err := client.AppendIf(ctx, name, wpd.Conditional{Entries: []wpd.Entry{{Data: []byte("x")}}, IfTail: tail, ID: fmt.Sprint(tail), Create: &wpd.LogConfig{}})
			return err
		}
		save := func(name string) error {
			l, err := client.Log(ctx, name)
			require.NoError(t, err)
			_, err = l.SaveSnapshot(ctx, wpd.Through(1), strings.NewReader("state"), wpd.SnapshotOptions{})
			return err
		}
		require.NoError(t, appendTo("saved", 1))
		require.NoError(t, save("saved"))
		require.Zero(t, used(0))
		restartWith(40_000)

		logs := 0
		for ; ; logs++ {
			require.Less(t, logs, 100)
			if err := appendTo(fmt.Sprintf("log-%02d", logs), 1); err != nil {
				require.ErrorContains(t, err, "memory_limit of 160 MiB of node "+c.Node(2).Name)
				break
			}
		}
		require.Greater(t, logs, 20)
		require.InDelta(t, 1, used(0), 0.03)

		refused := func(err error) {
			t.Helper()
			require.True(t, errs.Has[*wpd.LimitError](err), "%v", err)
			require.ErrorContains(t, err, "wpd trash purge")
		}
		first, err := client.CreateOrOpen(ctx, "log-00", wpd.LogConfig{})
		require.NoError(t, err)
		began := time.Now()
		refused(appendTo("another", 1))
		_, err = client.Create(ctx, "another", wpd.LogConfig{Encrypt: true})
		refused(err)
		_, err = first.Fork(ctx, "another", wpd.ForkOptions{})
		refused(err)
		_, err = client.Service().Imports().Create(ctx, importing.Spec{Name: "another", Source: "elsewhere", First: []fragment.LSN{1}})
		refused(err)
		require.Less(t, time.Since(began), time.Second, "nothing is tried again")

		conn := c.Conn(1)
		violation := kerr.PolicyViolation.Code
		require.Equal(t, violation, conn.CreateTopic("another", 1).ErrorCode)
		require.Equal(t, kerr.TopicAlreadyExists.Code, conn.CreateTopic("t", 2).ErrorCode)
		for _, validateOnly := range []bool{true, false} {
			grow := &kmsg.CreatePartitionsRequest{ValidateOnly: validateOnly, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 4}}}
			require.Equal(t, violation, kafkatest.Ask[*kmsg.CreatePartitionsResponse](conn, grow).Topics[0].ErrorCode)
		}
		auto := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("another")}}}
		require.Equal(t, violation, kafkatest.Ask[*kmsg.MetadataResponse](conn, auto).Topics[0].ErrorCode)

		require.NoError(t, client.Delete(ctx, "log-01"))
		refused(appendTo("another", 1))
		_, err = client.RestoreTrash(ctx, wpd.TrashRestore{Name: "log-01"})
		require.NoError(t, err, "a deletion can be undone at the limit")

		restartWith(20_000) // as after an upgrade of a cluster that is above the limit
		require.Greater(t, used(0), 1.5)
		require.NoError(t, appendTo("log-00", 2))
		require.NoError(t, save("saved"))
		refused(save("log-00"))
		c.Kill(2)
		time.Sleep(10 * time.Second)
		refused(appendTo("another", 1))
		for info, err := range client.Logs(ctx, "log-") {
			require.NoError(t, err)
			require.NoError(t, client.Delete(ctx, info.Name))
		}
		refused(appendTo("another", 1))
		_, err = client.EmptyTrash(ctx)
		require.NoError(t, err)
		require.NoError(t, appendTo("another", 1))

		c.Remove(2)
		c.Await("a removed node's limit ends", func() bool { return used(0) == 0 })
	})
}

// A listing describes the logs that a node has not loaded from their chains alone. Log.Info loads them.
func TestListingAgreesWithInfo(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := kafkatest.Start(t, 3, nil)
		client := c.Client()
		write := func(prefix string) {
			for i := range 6 {
				l, err := client.Create(ctx, fmt.Sprint(prefix, 9-i), wpd.LogConfig{})
				require.NoError(t, err)
				w, err := l.Writer(ctx)
				require.NoError(t, err)
				for range i {
					_, err = w.Append(ctx, []byte("x"))
					require.NoError(t, err)
				}
				require.NoError(t, w.Close())
				_, err = l.Fork(ctx, fmt.Sprint(prefix, "fork", i), wpd.ForkOptions{})
				require.NoError(t, err)
			}
		}
		write("old")
		c.Kill(c.All()...)
		c.Start(c.All()...)
		c.AwaitReady()
		write("new")
		time.Sleep(5 * time.Second)
		for _, i := range c.All() {
			at := c.Node(i).Client()
			var listed []wpd.LogInfo
			for info, err := range at.Logs(ctx, "") {
				require.NoError(t, err)
				listed = append(listed, info)
			}
			require.Len(t, listed, 24)
			for _, info := range listed {
				want, err := c.Node(i).Node().Logs().Info(ctx, info.ID, api.WithSizes)
				require.NoError(t, err)
				require.Equal(t, want, info)
			}
		}
	})
}
