package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A new loop that makes requests by itself fails this test until it is a job.
func TestHeldJobsMakeNoRequests(t *testing.T) {
	for name, stateless := range map[string]bool{"data directory": false, "stateless": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w, mem := newWorld(t)
				held := jobs.Held()
				w.Config.Jobs = held
				if stateless {
					w.Dir = ""
					w.Config.Stateless = true
				}
				p := start(t, w)
				log := create(t, p, "a")
				appendOne(t, log, 1)
				_, err := log.Hold(t.Context(), "h", 1) // an urgent change
				require.NoError(t, err)
				time.Sleep(time.Minute)

				requests := node.StoreRequests(p.Node)
				time.Sleep(20 * time.Minute)
				require.Equal(t, requests, node.StoreRequests(p.Node))
				require.Empty(t, mem.Keys(checkpoint.InterimPrefix))

				for _, job := range []jobs.Name{jobs.Checkpoint, jobs.Confirmation, jobs.Scrub, jobs.Collection} {
					requests = node.StoreRequests(p.Node)
					require.NoError(t, held.Step(t.Context(), job))
					require.Greater(t, node.StoreRequests(p.Node), requests, job)
				}
				require.NoError(t, held.Step(t.Context(), jobs.Cleaning))
				require.NoError(t, held.Step(t.Context(), jobs.Expiry))
				stop(t, p)
			})
		})
	}
}

func TestHeldBalancingMovesNoLog(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		held := jobs.Held(jobs.Balance)
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) { c.Jobs = held }))
		names := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
		for _, name := range names {
			log, err := c.Client().Create(t.Context(), name, wpd.LogConfig{})
			require.NoError(t, err)
			appendOne(t, log, 1)
			_, err = c.Node(0).Node().MoveLog(t.Context(), name, c.Node(0).Name)
			require.NoError(t, err)
		}
		anyMoved := func() bool {
			return slices.ContainsFunc(names, func(name string) bool { return c.Writer(name) != 0 })
		}
		time.Sleep(2 * time.Minute) // a log that has moved may move again after one
		require.False(t, anyMoved())
		require.NoError(t, held.Step(t.Context(), jobs.Balance))
		c.Await("a moved log", anyMoved)
	})
}
