package clienttest

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestCreateOrOpenInACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		var ids [3]wpd.LogID
		var wg sync.WaitGroup
		for i := range ids {
			client := c.Node(i).Client()
			wg.Go(func() {
				log, err := client.CreateOrOpen(ctx, "log", wpd.LogConfig{RetentionAge: time.Hour})
				if assert.NoError(t, err) {
					ids[i] = log.ID()
				}
			})
		}
		wg.Wait()
		require.Equal(t, [3]wpd.LogID{ids[0], ids[0], ids[0]}, ids)

		log, err := c.Client().CreateOrOpen(ctx, "log", wpd.LogConfig{RetentionAge: time.Minute})
		require.NoError(t, err)
		info, err := log.Info(ctx)
		require.NoError(t, err)
		require.Equal(t, time.Hour, info.Config.RetentionAge)
		_, err = c.Client().CreateOrOpen(ctx, "log", wpd.LogConfig{Encrypt: true})
		require.ErrorContains(t, err, "exists and is not encrypted")

		leader := c.Node(c.Leader()).Client()
		follower := c.Node((c.Leader() + 1) % 3).Client()
		require.NoError(t, leader.Delete(ctx, "log"))
		log, err = follower.CreateOrOpen(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		require.NotEqual(t, ids[0], log.ID())
	})
}
