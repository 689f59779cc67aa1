package node_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func nobodyAnswers(context.Context, string, string) bool { return false }

// TestRecoveryBesideRunningNodes: a recovery with a new data directory finds the nodes from
// the bucket alone. Forced, it supersedes them, and they stop although they are idle.
func TestRecoveryBesideRunningNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := newStore(t)
		held := jobs.Held(jobs.Checkpoint)
		c := testcluster.New(t, 3, testcluster.WithStore(mem), testcluster.WithConfig(func(_ int, c *node.Config) { c.Jobs = held }))
		requireWrites(t, c, 0, "a")
		conf := node.RecoverConfig{Store: blobstore.New(mem, blobstore.Options{}), DataDir: t.TempDir()}
		keys := mem.Keys("")
		conf.Alive = func(_ context.Context, _, addr string) bool { return addr == "n2:7070" }
		_, err := node.OpenRecovery(t.Context(), conf)
		var alive *recovery.AliveError
		require.ErrorAs(t, err, &alive)
		require.Len(t, alive.Nodes, 3)
		require.Contains(t, alive.Nodes[0], "n1 as process")
		require.Equal(t, "n2 at n2:7070", alive.Nodes[1])
		require.Equal(t, keys, mem.Keys(""))

		held.Release()
		conf.Force = true
		r, err := node.OpenRecovery(t.Context(), conf)
		require.NoError(t, err)
		_, err = r.Look(t.Context())
		require.NoError(t, err)
		_, err = r.Run(t.Context())
		require.NoError(t, errors.Join(err, r.Close()))
		time.Sleep(5 * time.Second) // nodes remember their last look at the bucket
		for _, i := range c.All() {
			n := c.Node(i).Node()
			require.Error(t, n.Ready(t.Context()))
			<-n.Failed()
			require.ErrorAs(t, n.Err(), new(*cluster.OverError))
		}
	})
}

// TestRecoveryBesideAWriter: a node that neither answers nor has a data directory here is
// found by its writes. A forced recovery succeeds beside it.
func TestRecoveryBesideAWriter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := newStore(t)
		c := testcluster.New(t, 1, testcluster.WithStore(mem), testcluster.WithConfig(func(_ int, x *node.Config) { x.DataDir = "" }))
		log, err := c.Node(0).Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w := openWriter(t, log)
		put(t, w, "first")
		ctx, cancel := context.WithCancel(t.Context())
		var writing sync.WaitGroup
		defer writing.Wait()
		defer cancel()
		writing.Go(func() {
			for retry.Sleep(ctx, 100*time.Millisecond) == nil {
				if _, err := w.Append(ctx, []byte("x")); err != nil {
					return
				}
			}
		})
		run := func(force bool) error {
			r, err := node.OpenRecovery(t.Context(), node.RecoverConfig{
				Store: blobstore.New(mem, blobstore.Options{}), DataDir: t.TempDir(), Alive: nobodyAnswers, Force: force,
			})
			require.NoError(t, err)
			_, err = r.Look(t.Context())
			require.NoError(t, err)
			_, err = r.Run(t.Context())
			return errors.Join(err, r.Close())
		}
		require.ErrorContains(t, run(false), "chain 1 is growing")
		require.Empty(t, mem.Keys("incarnations/"))
		require.NoError(t, run(true))
		<-c.Node(0).Node().Failed()
		require.ErrorAs(t, c.Node(0).Node().Err(), new(*cluster.OverError))
	})
}
