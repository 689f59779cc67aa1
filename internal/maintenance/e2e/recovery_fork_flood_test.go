package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

func (w *world) forkTopic(name string) (*logv1.ForkTopicResponse, error) {
	a, err := client.DialAdmin(w.Context(), client.Config{Addrs: []string{w.Node(0).Addr()}, Dialer: w.Net.Host(testcluster.ClientHost).Dial})
	if err != nil {
		return nil, err
	}
	defer a.Close() //nolint:errcheck // the call has its own result
	return a.ForkTopic(w.Context(), &logv1.ForkTopicRequest{Source: "a", Name: name})
}

// Any two ordinary checkpoints make a backup start over.
func TestFloodOfForksWritesFewCheckpoints(t *testing.T) {
	inWorld(t, 1, withoutCycles, func(w *world) {
		w.append(w.create("a", wpd.LogConfig{}))
		for i := range 20 {
			_, err := w.forkTopic(fmt.Sprint("serial", i))
			require.NoError(w, err)
		}
		require.Len(w, w.keys(checkpoint.Prefix), 6)

		before := w.Node(0).Faults.Count(blobtest.Create)
		var g errgroup.Group
		for i := range 20 {
			g.Go(func() error { return errorOf(w.forkTopic(fmt.Sprint("parallel", i))) })
		}
		require.NoError(w, g.Wait())
		require.LessOrEqual(w, w.Node(0).Faults.Count(blobtest.Create)-before, 10, "they share checkpoints")
		require.Len(w, w.keys(checkpoint.Prefix), 6)

		w.loseAll()
		w.recoverWhole(node.RecoverConfig{})
		require.Len(w, w.infos(), 41, "no chain has the forks")

		w.gc()
		require.NoError(w, errorOf(w.forkTopic("later")))
		newest, _, err := checkpoint.Newest(w.Context(), w.bucket())
		require.NoError(w, err)
		_, found := newest.Partition("later", 0)
		require.True(w, found, "offline commands see a fork at once again")
	})
}
