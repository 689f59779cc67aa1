package e2e

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

var manyRestarts = flag.Int("restarts", 0, "of TestForkAndRestoreAfterManyRestarts; 0: 20, or 5,000 at full size")

// Each start appends to one log, and only opens a writer of another. The tests of fsm and adopt have more extents than
// an attach record lists also in their quick form.
func TestForkAndRestoreAfterManyRestarts(t *testing.T) {
	restarts := cmp.Or(*manyRestarts, testenv.Pick(20, 5000))
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		store := keepOpen{newMetered(new(meter))}
		withNode := func(f func(*wpd.Client)) {
			config := node.Config{Store: blobstore.New(store, blobstore.Options{}), Stateless: true}
			config.GC.Interval = -1
			config.Log.ScrubBytesPerSec = -1
			n, err := node.Open(ctx, config)
			require.NoError(t, err)
			defer func() { require.NoError(t, n.Close()) }()
			f(n.Client())
		}
		write := func(c *wpd.Client, name string, entries ...[]byte) {
			log, err := c.CreateOrOpen(ctx, name, wpd.LogConfig{})
			require.NoError(t, err)
			writer, err := log.Writer(ctx)
			require.NoError(t, err)
			for _, data := range entries {
				_, err := writer.Append(ctx, data)
				require.NoError(t, err)
			}
			require.NoError(t, writer.Close())
		}
		var want []string
		withNode(func(c *wpd.Client) { write(c, "idle", paddedEntry("idle", 1)) })
		for lsn := range wpd.LSN(restarts) {
			want = append(want, string(paddedEntry("busy", lsn+1)))
			withNode(func(c *wpd.Client) {
				write(c, "busy", paddedEntry("busy", lsn+1))
				write(c, "idle")
			})
			time.Sleep(time.Second) // each start takes a producer, and a log admits 4,096 in ten minutes
		}

		want = append(want, "own")
		withNode(func(c *wpd.Client) {
			busy, err := c.Log(ctx, "busy")
			require.NoError(t, err)
			_, err = busy.Fork(ctx, "fork", wpd.ForkOptions{})
			require.NoError(t, err)
			write(c, "fork", []byte("own"))
			require.NoError(t, c.Delete(ctx, "busy"))
			_, err = c.RestoreTrash(ctx, wpd.TrashRestore{Name: "busy"})
			require.NoError(t, err)
			write(c, "busy", []byte("own"))
		})
		withNode(func(c *wpd.Client) {
			_, err := c.Service().RunGC(ctx, logservice.EmptyingCycle)
			require.NoError(t, err)
			for _, name := range []string{"fork", "busy"} {
				log, err := c.Log(ctx, name)
				require.NoError(t, err)
				var got []string
				for e, err := range log.Read(ctx, wpd.Earliest) {
					require.NoError(t, err)
					got = append(got, string(e.Data))
				}
				require.Equal(t, want, got, name)
			}
		})

		bucket := blobstore.New(store, blobstore.Options{})
		state, _, err := checkpoint.Newest(ctx, bucket)
		require.NoError(t, err)
		for _, name := range []string{"fork", "busy"} {
			l, _ := state.LogByName(name)
			require.Len(t, l.Shared(), restarts, name)
		}
		idle, _ := state.LogByName("idle")
		require.LessOrEqual(t, len(idle.AllExtents()), 3, "the extent with its entry, and the last two")
		report, err := offline.Verify(ctx, bucket, offline.VerifyOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Problems)
	})
}
