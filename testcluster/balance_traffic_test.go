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
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A burst on six logs of one node moves nothing. When it lasts, four of the six move, and no
// idle log.
func TestBalanceByTraffic(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		x := &crowd{T: t, Cluster: New(t, 3, WithConfig(func(_ int, c *node.Config) {
			c.Cluster.Heartbeat, c.Cluster.LeaseTTL = 2*time.Second, 9*time.Second // fewer messages
		}))}
		for i := range 30 {
			x.create(fmt.Sprint("log-", i), "")
		}
		x.put()
		time.Sleep(10 * time.Second) // the numbers of logs become even
		before := x.homes(x.All()...)
		x.even(before, x.All()...)
		var hot []int
		for i := 0; len(hot) < 6; i++ {
			if before[fmt.Sprint("log-", i)] == "n1" {
				hot = append(hot, i)
			}
		}
		load := func(seconds, bytes int) {
			for range seconds {
				for _, i := range hot {
					x.writers[i].AppendAsync(t.Context(), wpd.Entry{Data: make([]byte, bytes)})
				}
				time.Sleep(time.Second)
			}
		}
		load(5, 256<<10)
		time.Sleep(45 * time.Second)
		require.Equal(t, before, x.homes(x.All()...))

		load(130, 48<<10)
		now, shares := x.homes(x.All()...), make(map[string]int)
		for _, i := range hot {
			shares[now[fmt.Sprint("log-", i)]]++
		}
		require.Equal(t, map[string]int{"n1": 2, "n2": 2, "n3": 2}, shares)
		require.Equal(t, 4, moved(before, now), "no other log has moved")
		for _, w := range x.writers {
			require.NoError(t, w.Close())
		}
	})
}

// An idle leader's writes to the network grow no faster than the cluster.
func TestIdleLeaderWrites(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		var writes [12]atomic.Int64
		c := New(t, 3, WithConfig(func(i int, c *node.Config) {
			c.Network = countingHost{c.Network.(*Host), &writes[i]}
			c.Listener = countingListener{c.Listener, &writes[i]}
		}))
		perSecond := func() float64 {
			time.Sleep(3 * time.Second)
			leader := c.Leader()
			before := writes[leader].Load()
			time.Sleep(5 * time.Second)
			require.Equal(t, leader, c.Leader())
			return float64(writes[leader].Load()-before) / 5
		}
		three := perSecond()
		for range 9 {
			c.Add()
		}
		twelve := perSecond()
		t.Logf("%.0f writes a second with 3 nodes, %.0f with 12: %.2f times", three, twelve, twelve/three)
		require.LessOrEqual(t, twelve, 4*three)
	})
}

// countingHost counts the writes to a host's connections.
type countingHost struct {
	*Host
	writes *atomic.Int64
}

func (h countingHost) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := h.Host.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countingConn{c, h.writes}, nil
}

func (h countingHost) Listen(addr string) (net.Listener, error) {
	l, err := h.Host.Listen(addr)
	if err != nil {
		return nil, err
	}
	return countingListener{l, h.writes}, nil
}

type countingListener struct {
	net.Listener
	writes *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{c, l.writes}, nil
}

type countingConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}
