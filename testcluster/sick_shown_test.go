package testcluster

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

const sickSince = "wpd_cluster_sick_since_timestamp_seconds"

// operator returns the operator's client of one node. The caller closes it.
func (x *failover) operator(i int) *client.Admin {
	a, err := client.DialAdmin(x.soon(), client.Config{
		Addrs: []string{x.Node(i).Addr()},
		Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
			return x.Net.Host("operator").Dial(ctx, addr)
		},
	})
	require.NoError(x, err)
	return a
}

// listPromptly lists the nodes in less time than a lease lasts.
func (x *failover) listPromptly(a *client.Admin) []*adminv1.Node {
	x.Helper()
	began := time.Now()
	nodes, err := a.Nodes(x.soon())
	require.NoError(x, err)
	require.Less(x, time.Since(began), leaseTTL)
	return nodes
}

// askStalledNode asks n1, whose disk hangs. If it led, it hears of no other leader, and so of no verdict.
func (x *failover) askStalledNode(led bool) {
	a := x.operator(0)
	defer a.Close() //nolint:errcheck // a test's
	status, err := a.Status(x.soon())
	require.NoError(x, err)
	require.Contains(x, status.GetRefusal(), "has hung since")
	if !led {
		require.Equal(x, "sick", nodestats.State(status))
		require.NotNil(x, x.listPromptly(a)[0].GetSick())
		return
	}
	began := time.Now()
	_, _ = a.Nodes(x.soon()) // a list or an error, but soon
	require.Less(x, time.Since(began), leaseTTL)
}

// n1 becomes sick. n3 answers the operator throughout, and tells why and since when.
func TestOperatorSeesSickNode(t *testing.T) {
	t.Parallel()
	pause := func(x *failover) (end func()) {
		x.Pause(0)
		return func() { x.Resume(0) }
	}
	hang := func(x *failover) (end func()) {
		over := make(chan struct{})
		x.Node(0).Disk.Next(func(write func() error) error {
			<-over
			return write()
		})
		ctx, cancel := context.WithTimeout(x.Context(), 100*time.Millisecond)
		defer cancel()
		_, _ = x.Node(2).Client().Create(ctx, "written", wpd.LogConfig{}) // it only has to reach n1's disk
		return func() { close(over) }
	}
	for name, c := range map[string]struct {
		leader int
		cause  string
		fault  func(*failover) (end func())
	}{
		"silent follower": {1, "silent", pause},
		"silent leader":   {0, "silent", pause},
		"follower's disk": {1, "data_disk", hang},
		"leader's disk":   {0, "data_disk", hang},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "silent leader" || name == "follower's disk" {
				testenv.Slow(t)
			}
			inFailover(t, 3, c.leader, wpd.DurabilityBucket, func(x *failover) {
				a := x.operator(2)
				defer a.Close() //nolint:errcheck // a test's
				require.Zero(x, x.meters.sum(x.T, 2, sickSince))
				began := time.Now()
				end := sync.OnceFunc(c.fault(x))
				defer end()

				x.Await("the verdict", func() bool { return x.listPromptly(a)[0].GetSick() != nil })
				time.Sleep(leaseTTL / 3) // all nodes have renewed since
				nodes := x.listPromptly(a)
				sick := nodes[0].GetSick()
				require.Equal(x, c.cause, sick.GetCause())
				require.WithinRange(x, time.UnixMicro(sick.GetSinceMicros()), began, time.Now())
				require.Contains(x, client.VoterProblem(nodes[0], time.Hour), "is sick")
				status, err := a.Status(x.soon())
				require.NoError(x, err)
				require.Len(x, status.GetSickNodes(), 1)
				require.Equal(x, "n1", status.GetSickNodes()[0].GetNodeId())
				require.InDelta(x, float64(sick.GetSinceMicros())/1e6, x.meters.sum(x.T, 2, sickSince), 0.001)
				if c.cause != "silent" {
					x.askStalledNode(c.leader == 0)
				}
				_, err = a.TransferLeader(x.soon(), "n1")
				require.ErrorContains(x, err, "it would give the leadership back")
				err = a.DrainNode(x.soon(), "n1", nil)
				require.ErrorIs(x, err, api.ErrForbidden)
				require.ErrorContains(x, err, "wpd cluster remove")

				end()
				x.Await("three healthy voters", func() bool { return healthyVoters(x.T, x.Cluster) == 3 })
			})
		})
	}
}
