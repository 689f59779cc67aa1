package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// zonalCluster is a cluster whose nodes may differ in their journal buckets, with the journal log "fast".
type zonalCluster struct {
	*testcluster.Cluster
	t       *testing.T
	named   [][]*zonalBucket // by node, from its next start on
	entries []string
	log     lockedBuffer // of all nodes
}

func newZonalCluster(t *testing.T, named ...[]*zonalBucket) *zonalCluster {
	c := &zonalCluster{t: t, named: named}
	c.Cluster = testcluster.New(t, len(named), testcluster.WithConfig(func(i int, config *node.Config) {
		config.JournalStores = storesOf(c.named[i]...)
		config.Log.UploadInterval = 10 * time.Minute
		config.Logger = slog.New(slog.NewMultiHandler(config.Logger.Handler(), slog.NewTextHandler(&c.log, nil)))
	}))
	return c
}

// putAt appends through a node until an entry is acknowledged from journals.
func (c *zonalCluster) putAt(i int) {
	c.t.Helper()
	log, err := c.Node(i).Node().Client().CreateOrOpen(c.t.Context(), "fast", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	require.NoError(c.t, err)
	w, err := log.Writer(c.t.Context())
	require.NoError(c.t, err)
	c.Await("an acknowledgement from journals", func() bool {
		c.entries = append(c.entries, fmt.Sprint("entry ", len(c.entries)))
		ack, err := w.AppendBatch(c.t.Context(), []wpd.Entry{{Data: []byte(c.entries[len(c.entries)-1])}})
		require.NoError(c.t, err)
		return ack.Durability == wpd.DurabilityJournal
	})
	require.NoError(c.t, w.Close())
	time.Sleep(time.Second)
}

func (c *zonalCluster) requireEntriesAt(i int) {
	c.t.Helper()
	require.Equal(c.t, c.entries, (&instance{Node: c.Node(i).Node()}).get(c.t, "fast"))
}

func (c *zonalCluster) sealingAt(i int) (epochs []uint64) {
	status, err := c.Node(i).Node().Status(c.t.Context())
	require.NoError(c.t, err)
	for _, chain := range status.GetJournals().GetSealing() {
		epochs = append(epochs, chain.GetChainEpoch())
	}
	return epochs
}

func (c *zonalCluster) restart(i int, zones []*zonalBucket) {
	c.Stop(i)
	c.named[i] = zones
	c.Start(i)
	c.AwaitReady()
}

func TestAnyNodeWithJournalBucketsSealsTheirChain(t *testing.T) {
	for distance := 1; distance < 4; distance++ {
		t.Run(fmt.Sprint("the writer's successor ", distance), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				zones := newZonalBuckets(3)
				c := newZonalCluster(t, zones, zones, zones, zones)
				c.putAt(0)
				writer := c.Writer("fast")
				able := (writer + distance) % 4
				for i := range 4 {
					if i != writer && i != able {
						c.restart(i, nil)
					}
				}
				require.Equal(t, writer, c.Writer("fast"))
				old := zones[0].mem.Keys("open/")
				require.Len(t, old, 1)
				c.Kill(writer)
				if distance == 1 {
					c.Remove(writer)
				}
				c.Await("the sweep", func() bool {
					_, there := zones[0].mem.Object(old[0])
					return !there
				})
				c.requireEntriesAt(able)
			})
		})
	}
}

func TestAcceptLossKeepsWhatAnyNodeCanRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		zones := newZonalBuckets(3)
		c := newZonalCluster(t, zones, zones, zones)
		c.putAt(0)
		writer := c.Writer("fast")
		able, lacking := (writer+1)%3, (writer+2)%3
		c.restart(lacking, nil)
		c.Kill(writer)
		zones[0].lost.Store(true)
		zones[1].lost.Store(true)
		time.Sleep(time.Minute)
		waiting := c.sealingAt(able)
		require.Len(t, waiting, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		for _, i := range []int{able, lacking} {
			_, err := c.Node(i).Node().AcceptJournalLoss(ctx, waiting[0])
			require.ErrorIs(t, err, api.ErrForbidden)
			require.ErrorContains(t, err, "set journal_buckets alike")
		}

		c.restart(lacking, zones)
		lost, err := c.Node(lacking).Node().AcceptJournalLoss(ctx, waiting[0])
		require.NoError(t, err)
		require.Len(t, lost, 1)
		require.EqualValues(t, len(c.entries)+1, lost[0].GetFromLsn(), "the bucket that is left has every entry")
		zones[0].lost.Store(false)
		zones[1].lost.Store(false)
		c.putAt(able)
	})
}

func TestAcceptLossIsRefusedWhileJournalBucketsAnswer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		zones := newZonalBuckets(3)
		c := newZonalCluster(t, zones, zones, zones)
		c.putAt(0)
		writer := c.Writer("fast")
		other := (writer + 1) % 3
		c.Kill(writer)
		c.Partition(c.Names(c.Up()...), []string{testcluster.StoreHost})
		c.Await("a chain that waits", func() bool { return len(c.sealingAt(other)) > 0 })
		_, err := c.Node(other).Node().AcceptJournalLoss(t.Context(), c.sealingAt(other)[0])
		require.ErrorContains(t, err, "nothing is lost")
		c.Heal()
		c.requireEntriesAt(other)
	})
}

func TestRollingChangeOfJournals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		zones := newZonalBuckets(4)
		c := newZonalCluster(t, nil, nil, nil)
		c.putAt(0)
		for _, next := range [][]*zonalBucket{zones[:3], zones[1:], nil} {
			for i := range 3 {
				c.restart(i, next)
				c.putAt(i)
			}
			for _, z := range next {
				require.NotEmpty(t, z.mem.Keys("open/"))
			}
			writer := c.Writer("fast")
			c.Kill(writer)
			c.requireEntriesAt((writer + 1) % 3)
			c.Start(writer)
			c.AwaitReady()
		}
		for _, z := range zones {
			require.Empty(t, z.mem.Keys("open/"), "a bucket that no node names any more holds no entries")
		}
	})
}

func TestNodesTellOfAChainThatTheyCouldNotSeal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		zones := newZonalBuckets(6)
		c := newZonalCluster(t, zones[:3], zones[:3], zones[:3])
		c.putAt(0)
		writer := c.Writer("fast")
		second, third := (writer+1)%3, (writer+2)%3
		requireUnsealable := func(bySecond, byThird, byAll int) {
			t.Helper()
			time.Sleep(5 * time.Second)
			require.Equal(t, writer, c.Writer("fast"))
			for i, want := range map[int]int{writer: 0, second: bySecond, third: byThird} {
				status, err := c.Node(i).Node().Status(t.Context())
				require.NoError(t, err)
				require.Len(t, status.GetJournals().GetUnsealable(), want)
				nodes, err := c.Node(i).Node().Nodes(t.Context())
				require.NoError(t, err)
				for at, n := range nodes {
					if at == writer {
						require.Len(t, n.GetUnsealableChainEpochs(), byAll)
					} else {
						require.Empty(t, n.GetUnsealableChainEpochs())
					}
				}
			}
		}
		requireUnsealable(0, 0, 0)
		c.restart(second, nil)
		requireUnsealable(1, 0, 0)
		c.restart(third, zones[2:5])
		requireUnsealable(1, 1, 1)
		c.restart(third, zones[1:4])
		requireUnsealable(1, 0, 0)
		require.Equal(t, 2, strings.Count(c.log.String(), "could not take over"))
	})
}
