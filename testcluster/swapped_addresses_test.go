package testcluster

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// staleNames is a DNS cache in which, while it is on, the names of n2 and n3 lead to each other.
type staleNames struct {
	grpcOnly bool // Raft and gossip get the right answers
	on       atomic.Bool
	misled   atomic.Int32 // gRPC connections to the wrong node
}

// staleHost is a host that uses the cache.
type staleHost struct {
	*Host
	names *staleNames
}

func (h staleHost) Dial(ctx context.Context, addr string) (net.Conn, error) {
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	other := map[string]string{"n2": "n3", "n3": "n2"}[name]
	grpc := port == fmt.Sprint(portGRPC)
	if other == "" || !h.names.on.Load() || h.names.grpcOnly && !grpc {
		return h.Host.Dial(ctx, addr)
	}
	c, err := h.Host.Dial(ctx, net.JoinHostPort(other, port))
	if err == nil && grpc {
		h.names.misled.Add(1)
	}
	return c, err
}

func (s *staleNames) configure(_ int, c *node.Config) {
	c.Network = staleHost{c.Network.(*Host), s}
}

// logOnEachNode creates one log for each node, which that node writes.
func logOnEachNode(t *testing.T, c *Cluster) (names []string) {
	written := make(map[int]bool)
	for k := 0; len(written) < len(c.All()); k++ {
		require.Less(t, k, 20, "the logs are spread over the nodes")
		name := fmt.Sprint("log", k)
		_, err := c.Client().Create(t.Context(), name, wpd.LogConfig{})
		require.NoError(t, err)
		require.NoError(t, appendAndRead(t.Context(), c.Client(), name))
		if i := c.Writer(name); !written[i] {
			written[i] = true
			names = append(names, name)
		}
	}
	return names
}

// appendAndRead appends an entry, and reads the linearizable tail.
func appendAndRead(ctx context.Context, client *wpd.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	l, err := client.Log(ctx, name)
	if err != nil {
		return err
	}
	w, err := l.Writer(ctx)
	if err != nil {
		return err
	}
	lsn, err := w.Append(ctx, []byte("x")) // the client closes the writer
	if err != nil {
		return err
	}
	tail, err := l.Tail(ctx, wpd.Linearizable())
	if err == nil && tail <= lsn {
		return fmt.Errorf("the linearizable tail of %s is %d after entry %d", name, tail, lsn)
	}
	return err
}

// healthyVoters counts as wpd cluster wait does.
func healthyVoters(t *testing.T, c *Cluster) int {
	nodes, err := c.Node(0).Node().Nodes(t.Context())
	if err != nil {
		return 0
	}
	_, healthy := client.CountVoters(nodes, time.Second, "")
	return healthy
}

// Two nodes restart at each other's addresses, and their names lead to the old ones for 5 s.
func TestNodesSwapAddresses(t *testing.T) {
	t.Parallel()
	for name, grpcOnly := range map[string]bool{"all ports": false, "gRPC": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				names := &staleNames{grpcOnly: grpcOnly}
				c := New(t, 3, WithConfig(names.configure))
				logs := logOnEachNode(t, c)
				c.Await("n1 to lead", func() bool {
					leader, err := c.Node(0).Node().TransferLeader(t.Context(), "n1")
					return err == nil && leader == "n1"
				})

				c.Kill(1, 2)
				names.on.Store(true)
				ends := time.Now().Add(5 * time.Second)
				time.AfterFunc(time.Until(ends), func() { names.on.Store(false) })
				c.Start(1, 2)
				time.Sleep(time.Until(ends) - 100*time.Millisecond)
				if names.on.Load() {
					require.Less(t, healthyVoters(t, c), 3, "nodes that the others cannot reach are not healthy")
				}
				time.Sleep(time.Until(ends))
				require.Positive(t, names.misled.Load())

				c.Await("three healthy voters", func() bool { return healthyVoters(t, c) == 3 })
				for _, i := range c.All() {
					for _, log := range logs {
						require.NoError(t, appendAndRead(t.Context(), c.Node(i).Client(), log), "%s at n%d", log, i+1)
					}
				}
				require.Less(t, time.Since(ends), 10*time.Second)
			})
		})
	}
}

// A client that follows a writer's address to the wrong node is served, because that node forwards its calls.
func TestClientFollowsWriterToWrongNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(t, 3)
		logs := logOnEachNode(t, c)
		names := new(staleNames)
		names.on.Store(true)
		client, err := wpd.Dial(t.Context(), c.Node(0).Addr(), wpd.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return staleHost{c.Net.Host("app"), names}.Dial(ctx, addr)
		}))
		require.NoError(t, err)
		defer client.Close() //nolint:errcheck // nothing is left to flush
		use := func() {
			for range 6 {
				for _, log := range logs {
					require.NoError(t, appendAndRead(t.Context(), client, log))
				}
				time.Sleep(time.Second)
			}
		}
		use()
		require.Positive(t, names.misled.Load())
		names.on.Store(false)
		use()
	})
}
