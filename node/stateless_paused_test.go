package node_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The client knows both addresses, and the paused instance keeps its connection open.
func TestClientFollowsSuccessorOfPausedInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := testcluster.NewSwitch(rand.New(rand.NewPCG(1, 1)))
		b := newStatelessBucket(t)
		startAt := func(host string) *instance {
			var err error
			b.config.Listener, err = network.Host(host).Listen(host + ":7070")
			require.NoError(t, err)
			return b.start()
		}
		old := startAt("old")
		client, err := wpd.Dial(t.Context(), "old:7070,new:7070", wpd.WithDialer(network.Host("client").Dial))
		require.NoError(t, err)
		log, err := client.Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("before"))
		require.NoError(t, err)

		network.Pause("old")
		old.dead.Store(true)
		pending := w.AppendAsync(t.Context(), wpd.Entry{Data: []byte("during")})
		time.Sleep(3 * time.Second)
		next := startAt("new")
		ready := time.Now()
		_, err = pending.Wait(t.Context())
		require.NoError(t, err)
		t.Logf("acknowledged %v after the successor was ready", time.Since(ready))
		require.Less(t, time.Since(ready), time.Second)
		require.Equal(t, []string{"before", "during"}, next.get(t, "a"))

		network.Resume("old")
		require.NoError(t, w.Close())
		require.NoError(t, client.Close())
		old.kill()
		require.NoError(t, next.Close())
	})
}
