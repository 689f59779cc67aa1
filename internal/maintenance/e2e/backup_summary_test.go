package e2e

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// longChain is one open chain with two logs, and its copy.
type longChain struct {
	*chaintest.World
	t          *testing.T
	idle, busy fragment.LogID
	copy       *blobtest.Mem
	meter      *chaintest.Meter
}

func newLongChain(t *testing.T, cuts, fragments int) *longChain {
	c := &longChain{World: chaintest.New(t), t: t, copy: blobtest.NewMem()}
	c.meter = &chaintest.Meter{Raw: c.copy}
	c.Mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version":1,"cluster":%q}`, fragment.ClusterID{1}))
	c.idle, c.busy = c.Log(fsm.LogConfig{}), c.Log(fsm.LogConfig{})
	c.Fragments(1, 10, c.idle)
	for range cuts {
		c.Fragments(fragments, 10, c.busy)
		c.Cut()
	}
	return c
}

func (c *longChain) backUp(recheck bool) *backup.Report {
	r, err := backup.Run(c.t.Context(), backup.Config{
		Moment: withoutMoment(c.Snapshot), Source: c.Store, Target: blobstore.New(c.meter, blobstore.Options{}), Recheck: recheck, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(c.t, err)
	require.Len(c.t, r.Logs, 2)
	require.ElementsMatch(c.t, []fragment.LSN{c.Tail(c.idle), c.Tail(c.busy)}, []fragment.LSN{r.Logs[0].End, r.Logs[1].End})
	return r
}

// One record is added to one chain of N cuts, and to one of 4N. Both have more objects than a run samples.
func TestRunFollowsTheChange(t *testing.T) {
	cost := func(cuts int) (cost chaintest.Cost) {
		bubble.Test(t, func(t *testing.T) {
			c := newLongChain(t, cuts, 340)
			require.True(t, c.backUp(false).Rechecked)
			c.Fragments(1, 10, c.busy)
			c.Cut()
			cost = c.meter.During(func() { require.EqualValues(t, 2, c.backUp(false).CopiedObjects, "the fragment and its index") })
		})
		return cost
	}
	young, old := cost(3), cost(12)
	t.Logf("3 cuts: %+v; 12 cuts: %+v", young, old)
	require.LessOrEqual(t, float64(old.Requests), 1.05*float64(young.Requests))
	require.LessOrEqual(t, float64(old.Bytes), 1.05*float64(young.Bytes))
}

func TestRecheckCopiesMissingObjectsAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLongChain(t, 2, 510)
		c.backUp(false)
		sampled, unsampled := fragment.ChainKey(chaintest.Epoch, 5), fragment.ChainKey(chaintest.Epoch, 1010)
		repairs := func(recheck bool) bool {
			r := c.backUp(recheck)
			require.Equal(t, r.Rechecked, r.CopiedObjects == 1)
			return r.Rechecked
		}
		require.True(t, c.copy.Lose(sampled))
		require.True(t, repairs(false))

		require.True(t, c.copy.Lose(unsampled))
		require.False(t, repairs(false))
		require.True(t, repairs(true))

		require.True(t, c.copy.Lose(unsampled))
		time.Sleep(6 * 24 * time.Hour)
		require.False(t, repairs(false))
		time.Sleep(24 * time.Hour)
		require.True(t, repairs(false))

		require.True(t, c.copy.Lose(unsampled))
		c.copy.Put("backup/summary", []byte("{"))
		require.True(t, repairs(false))
	})
}
