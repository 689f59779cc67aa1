//go:build !race

// Raft 1.7.3 has a harmless data race where a member's address changes: see cluster/move_test.go.

package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestNewAddress: a killed node starts at another address, and the old one swallows packets.
// It is ready within 10 s, also if the others need it for a majority.
func TestNewAddress(t *testing.T) {
	for _, x := range []struct {
		down          time.Duration
		leads, needed bool
	}{{0, false, false}, {0, true, false}, {3 * time.Second, false, true}, {25 * time.Second, false, false}} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var moved *testcluster.Host
				c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, conf *node.Config) {
					if moved == nil {
						return
					}
					l, err := moved.Listen("moved:7070")
					require.NoError(t, err)
					require.NoError(t, conf.Listener.Close())
					conf.Listener, conf.Network = l, moved
					conf.Cluster.AdvertiseGRPC, conf.Cluster.RaftListen, conf.Cluster.GossipListen = "moved:7070", "moved:7071", "moved:7072"
				}))
				requireWrites(t, c, 0, "before")
				i := c.Leader()
				if !x.leads {
					i = (i + 1) % 3
				}
				for _, other := range c.Names((i+1)%3, (i+2)%3) {
					c.Net.Cut(testcluster.Stalled, other, c.Node(i).Name)
					c.Net.Cut(testcluster.Stalled, c.Node(i).Name, other)
				}
				c.Kill(i)
				if x.needed {
					requireWrites(t, c, (i+1)%3, "missed") // so the moved node cannot be elected
					c.Kill((i + 1) % 3)
				}
				time.Sleep(x.down)
				moved = c.Net.Host("moved")
				began := time.Now()
				c.Start(i)
				c.AwaitReady()
				require.Less(t, time.Since(began), 10*time.Second)
				time.Sleep(testenv.Pick(time.Second, time.Minute)) // gossip declares the old address dead meanwhile
				require.NoError(t, c.Node(i).Node().Ready(t.Context()))
				requireWrites(t, c, i, "after")
				moved.Unplug()
			})
		})
	}
}
