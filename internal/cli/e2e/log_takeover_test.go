package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func newClusterWithLateUploads(t *testing.T) *testcluster.Cluster {
	c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) {
		c.Log.UploadInterval = 10 * time.Minute
		c.Jobs = jobs.Held(jobs.Balance)
	}))
	time.Sleep(time.Second) // each node has heard of the others' leases
	return c
}

// The writer of a journal log dies with 100 entries that are not uploaded, and the seal is held up.
func TestCommandsDuringTakeover(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newClusterWithLateUploads(t)
		client := c.Node(1).Client()
		cli := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--addr", c.Node(1).Addr())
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

		code, stdout, stderr := cli.Run("log", "show", "journal", "-o", "json")
		require.Equal(t, exit.Unavailable, code, stderr)
		require.Contains(t, stdout, `"first_lsn":1,"tail_lsn":1,`, "the node's tail is stale")
		require.Contains(t, stderr, "log journal may have acknowledged entries beyond the tail shown")

		code, stdout, stderr = cli.Run("log", "list")
		require.Equal(t, exit.Unavailable, code, stderr)
		require.Regexp(t, `journal +\d+ +1 +1\+ `, stdout)
		require.Regexp(t, `plain +\d+ +1 +101 `, stdout)
		require.Contains(t, stderr, "log journal may have acknowledged entries beyond the tail shown")

		code, stdout, stderr = cli.Run("cursor", "list")
		require.Equal(t, exit.Unknown, code, stderr)
		require.Regexp(t, `plain +c +1 +100 `, stdout)
		require.Contains(t, stderr, "not listed: log journal: ")
		require.NotContains(t, stderr, "unread", "it has no cursor, so its tail does not matter")

		cli.Fails(exit.Unavailable, "log", "trim", "journal", "--before", "50", "--yes")
		cli.Fails(exit.Unavailable, "log", "trim", "journal", "--before-time", "latest", "--yes")

		for name, call := range map[string]func() error{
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
		cli.OK("log", "trim", "journal", "--before", "50", "--yes")
		info, err = log.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, []wpd.LSN{50, 101}, []wpd.LSN{info.First, info.Tail})
	})
}

// The writer has entries that are not uploaded. Without a quorum, no takeover begins when it fails.
func TestCommandsWithoutJournalWriter(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newClusterWithLateUploads(t)
		cli := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--addr", c.Node(1).Addr())
		log, err := c.Node(1).Client().Create(ctx, "a", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		_, err = c.Node(0).Node().MoveLog(ctx, "a", c.Node(0).Name)
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		require.NoError(t, errorOf(w.Append(ctx, []byte("uploaded"))))
		require.NoError(t, log.WaitUploaded(ctx, 1))
		require.NoError(t, errorOf(w.Append(ctx, []byte("journaled"))))
		require.NoError(t, w.Close())

		reads := []string{"read a", "read a --count", "read a --from -1", "topic read a"}
		shows := []string{"log list", "log list -o json", "log show a", "topic show a"}
		for _, command := range slices.Concat(reads, shows) {
			require.NotContains(t, cli.Said(strings.Fields(command)...), "warning", command)
		}
		require.Contains(t, cli.OK("topic", "read", "a"), "journaled")
		require.Contains(t, cli.OK("log", "list", "-o", "json"), `"tail_lsn":3`)

		c.Kill(0, 2)
		for _, command := range slices.Concat(reads, shows) {
			args := strings.Fields(command)
			code, stdout, stderr := cli.Run(args...)
			require.Equal(t, exit.Unavailable, code, "%s: %s", command, stderr)
			require.Contains(t, stderr, "--linearizable=false", command)
			require.Equal(t, slices.Contains(shows, command), stdout != "", "%s: %s", command, stdout)
			require.NotContains(t, cli.OK(append(args, "--linearizable=false")...), "journaled", command)
		}
		for _, command := range reads {
			args := append(strings.Fields(command), "--linearizable=false")
			require.Regexp(t, "warning: .* acknowledged", cli.Said(args...), command)
			cli.Fails(exit.Conflict, append(args, "--strict")...)
		}
		require.Equal(t, "uploaded\n", cli.OK("read", "a", "--to", "2"))
	})
}

func errorOf[T any](_ T, err error) error { return err }
