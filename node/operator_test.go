package node_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func adminAt(t *testing.T, c *testcluster.Cluster, i int) *client.Admin {
	t.Helper()
	a, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{c.Node(i).Addr()}, Dialer: c.Net.Host("operator").Dial})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, a.Close()) })
	return a
}

// requireWrites creates a log at a node and appends to it, which needs a majority.
func requireWrites(t *testing.T, c *testcluster.Cluster, i int, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	log, err := c.Node(i).Client().Create(ctx, name, wpd.LogConfig{})
	require.NoError(t, err)
	w := openWriter(t, log)
	put(t, w, "x")
	require.NoError(t, w.Close())
}

func votersAt(t *testing.T, c *testcluster.Cluster, i int) int {
	t.Helper()
	x, err := c.Node(i).Node().Cluster(t.Context())
	require.NoError(t, err)
	return int(x.GetVoters())
}

// TestReplaceInTurn: each node loses its disk as soon as the one before is ready again.
func TestReplaceInTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		time.Sleep(15 * time.Second) // a new leader would promote at once
		for _, i := range c.All() {
			c.Kill(i)
			c.Wipe(i)
			c.Start(i)
			joined := time.Now()
			c.AwaitReady()
			require.Equal(t, 3, votersAt(t, c, i), "ready without a vote")
			require.Less(t, time.Since(joined), 5*time.Second)
		}
		requireWrites(t, c, 0, "a")
	})
}

// TestHealthWithoutMajority: checks and watches of the health service follow the majority.
func TestHealthWithoutMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		left := c.Leader()
		a := adminAt(t, c, left)
		require.NoError(t, a.Health(t.Context()))
		conn, err := grpc.NewClient("passthrough:///"+c.Node(left).Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
				return c.Net.Host("operator").Dial(ctx, addr)
			}))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		watch, err := healthv1.NewHealthClient(conn).Watch(ctx, &healthv1.HealthCheckRequest{})
		require.NoError(t, err)
		next := func(want healthv1.HealthCheckResponse_ServingStatus) {
			t.Helper()
			got, err := watch.Recv()
			require.NoError(t, err)
			require.Equal(t, want, got.GetStatus())
		}
		next(healthv1.HealthCheckResponse_SERVING)

		c.Kill((left+1)%3, (left+2)%3)
		next(healthv1.HealthCheckResponse_NOT_SERVING)
		err = a.Health(t.Context())
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.ErrorContains(t, err, "no majority of the voters")
		require.ErrorContains(t, c.Node(left).Node().Ready(t.Context()), "no majority of the voters")

		c.Start((left + 1) % 3)
		next(healthv1.HealthCheckResponse_SERVING)
	})
}

func drainSoon(t *testing.T, a *client.Admin, name string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return a.DrainNode(ctx, name, nil)
}

// TestShrink: drain, stop and remove take a cluster from three nodes to one, whoever leads.
func TestShrink(t *testing.T) {
	for name, leads := range map[string]bool{"followers": false, "leaders": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3)
				requireWrites(t, c, 0, "first")
				a := adminAt(t, c, 0)
				for _, i := range []int{2, 1} {
					leader, name := "n1", c.Node(i).Name
					if leads {
						leader = name
					}
					_, err := a.TransferLeader(t.Context(), leader)
					require.NoError(t, err)
					require.NoError(t, drainSoon(t, a, name))
					c.Kill(i)
					time.Sleep(5 * time.Second)
					requireWrites(t, c, 0, "without-"+name)
					c.Remove(i)
				}
				c.Stop(0)
				c.Start(0)
				requireWrites(t, c, 0, "alone")
			})
		})
	}
}

// TestDrainTwoOfThree: both nodes may stop once both are drained, and they vote again after
// a restart. A node that has just died is not counted, although its lease still holds.
func TestDrainTwoOfThree(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		a := adminAt(t, c, 0)
		require.NoError(t, drainSoon(t, a, "n2"))
		require.Equal(t, 3, votersAt(t, c, 0), "one of three can stop with its vote")
		require.NoError(t, drainSoon(t, a, "n3"))
		time.Sleep(20 * time.Second)
		require.Equal(t, 1, votersAt(t, c, 0), "a drained node got its vote back")
		c.Kill(1, 2)
		requireWrites(t, c, 0, "a")
		c.Start(1, 2)
		c.Await("three healthy voters", func() bool {
			nodes, err := a.Nodes(t.Context())
			_, healthy := client.CountVoters(nodes, time.Second, "")
			return err == nil && healthy == 3
		})

		c.Kill(2)
		time.Sleep(10 * time.Millisecond) // its last renewal has arrived
		require.ErrorIs(t, drainSoon(t, a, "n2"), context.DeadlineExceeded)
		require.Equal(t, 3, votersAt(t, c, 0))
	})
}

// TestCallsOutliveTheirWriter: calls that are forwarded to a paused writer succeed right after
// the takeover.
func TestCallsOutliveTheirWriter(t *testing.T) {
	for name, call := range map[string]func(t *testing.T, at *wpd.Client, log *wpd.Log){
		"delete": func(t *testing.T, at *wpd.Client, _ *wpd.Log) {
			require.NoError(t, at.Delete(t.Context(), "a"))
			_, err := at.Create(t.Context(), "a", wpd.LogConfig{})
			require.NoError(t, err, "the name is free")
		},
		"open a writer": func(t *testing.T, _ *wpd.Client, log *wpd.Log) { put(t, openWriter(t, log), "y") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3)
				requireWrites(t, c, 0, "a")
				writer := (c.Leader() + 1) % 3
				_, err := c.Node(0).Node().MoveLog(t.Context(), "a", c.Node(writer).Name)
				require.NoError(t, err)
				at := c.Node((writer + 1) % 3).Client()
				log, err := at.Log(t.Context(), "a")
				require.NoError(t, err)
				put(t, openWriter(t, log), "x") // the nodes are connected
				c.Pause(writer)
				began := time.Now()
				call(t, at, log)
				require.Greater(t, time.Since(began), node.LeaseTTLDefault/6, "it did not wait for a takeover")
				require.Less(t, time.Since(began), 2*node.LeaseTTLDefault)
			})
		})
	}
}

// TestNamesResolveLate: a node waits for its own name and for the name that it is to join.
func TestNamesResolveLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		c := testcluster.New(t, 1, testcluster.WithConfig(func(i int, x *node.Config) {
			if i == 1 {
				x.Cluster.Join, x.Cluster.AdvertiseGossip = []string{"n1:7072"}, "n2:7072"
				x.Network = lateNames{x.Network.(*testcluster.Host), map[string]time.Time{
					"n2": began.Add(20 * time.Second), "n1": began.Add(80 * time.Second),
				}}
			}
		}))
		requireWrites(t, c, c.Add(), "a")
		require.Greater(t, time.Since(began), 80*time.Second)
	})
}

// lateNames is a host for which names resolve only from some time on.
type lateNames struct {
	*testcluster.Host
	from map[string]time.Time
}

func (l lateNames) LookupHost(ctx context.Context, host string) ([]string, error) {
	if time.Now().Before(l.from[host]) {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return l.Host.LookupHost(ctx, host)
}
