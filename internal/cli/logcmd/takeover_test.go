package logcmd

import (
	"bytes"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/cursorcmd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/node"
	rpcclient "github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The writer of a journal log dies with 100 entries that are not uploaded, and the seal is held up.
func TestCommandsDuringTakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) {
			c.Log.UploadInterval, c.Cluster.MovesPerSecond = 10*time.Minute, -1
		}))
		time.Sleep(time.Second) // each node has heard of the others' leases
		client := c.Node(1).Client()
		admin, err := rpcclient.DialAdmin(ctx, rpcclient.Config{Addrs: []string{c.Node(1).Addr()}, Dialer: c.Net.Host(testcluster.ClientHost).Dial})
		require.NoError(t, err)
		defer func() { require.NoError(t, admin.Close()) }()
		fill := func(name string, d wpd.Durability) *wpd.Log {
			log, err := client.Create(ctx, name, wpd.LogConfig{Durability: d})
			require.NoError(t, err)
			_, err = c.Node(0).Node().MoveLog(ctx, name, c.Node(0).Name)
			require.NoError(t, err)
			w, err := log.Writer(ctx)
			require.NoError(t, err)
			ack, err := w.AppendBatch(ctx, make([]wpd.Entry, 100))
			require.NoError(t, err)
			require.Equal(t, d, ack.Durability)
			require.NoError(t, w.Close())
			_, err = log.SetCursor(ctx, "c", wpd.Earliest)
			require.NoError(t, err)
			return log
		}
		require.NoError(t, fill("unread", wpd.DurabilityJournal).DeleteCursor(ctx, "c"))
		log := fill("journal", wpd.DurabilityJournal) // last on its chain: attaching a log starts an upload
		fill("plain", wpd.DurabilityBucket)
		cursor, err := log.CursorReader(ctx, "reader", wpd.Earliest)
		require.NoError(t, err)
		defer cursor.Close()
		info, err := log.Info(ctx)
		require.NoError(t, err)
		var held []*blobtest.Rule
		for _, i := range []int{1, 2} {
			held = append(held, c.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainPrefix(info.Epoch), Hang: true}))
		}
		c.Kill(0)
		c.Await("the sealer's first create", func() bool { return held[0].Hits()+held[1].Hits() > 0 })

		var stdout, stderr bytes.Buffer
		cmd := &cobra.Command{}
		output.AddFlags(cmd)
		cmdline.AddYesFlag(cmd)
		require.NoError(t, cmd.ParseFlags([]string{"--yes"}))
		cmd.SetOut(&stdout)
		cmd.SetErr(&stderr)

		info, err = infoToShow(ctx, cmd, log)
		require.NoError(t, err)
		require.EqualValues(t, 1, info.Tail, "the node's tail is stale")
		require.Contains(t, stderr.String(), "log journal may have acknowledged entries beyond the tail shown")

		code, _ := exit.Classify(cursorcmd.Show(ctx, cmd, client, nil))
		require.Equal(t, exit.Unknown, code)
		require.Regexp(t, `plain +c +1 +100 `, stdout.String())
		require.Contains(t, stderr.String(), "not listed: log journal: ")
		require.NotContains(t, stderr.String(), "unread", "it has no cursor, so its tail does not matter")

		for name, call := range map[string]func() error{
			"trim":          func() error { return trimLog(ctx, cmd, admin, log, 50, false) },
			"trim latest":   func() error { return trimLog(ctx, cmd, admin, log, 0, true) },
			"Trim":          func() error { return log.Trim(ctx, 50) },
			"TrimBefore":    func() error { return errorOf(log.TrimBefore(ctx, time.Now())) },
			"Fork":          func() error { return errorOf(log.Fork(ctx, "fork", wpd.ForkOptions{})) },
			"SetCursor":     func() error { return errorOf(log.SetCursor(ctx, "c", wpd.Tail)) },
			"Commit":        func() error { return cursor.CommitTo(ctx, 50) },
			"export bounds": func() error { return errorOf(export.FromLog(log).Bounds(ctx)) },
		} {
			require.ErrorIs(t, call(), wpd.ErrUnavailable, name)
		}
		_, err = log.Hold(ctx, "h", 60)
		require.NoError(t, err, "a hold needs no tail")

		time.AfterFunc(time.Second, func() {
			for _, r := range held {
				r.Release()
			}
		})
		require.NoError(t, trimLog(ctx, cmd, admin, log, 50, false))
		info, err = log.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, []wpd.LSN{50, 101}, []wpd.LSN{info.First, info.Tail})
	})
}

func errorOf[T any](_ T, err error) error { return err }
