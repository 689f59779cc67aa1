package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
)

// Cluster says how a node finds the others. The zero value is a single node. Addresses have the
// form HOST:PORT; port 0 picks a free port.
type Cluster struct {
	// RaftListen is the address for Raft connections. Setting it makes the node part of a multi-node
	// cluster, which also requires GossipListen and Config.Listen. If it is empty, the node runs alone
	// and the other addresses and settings for joining are ignored.
	RaftListen string
	// GossipListen is the address for gossip, over TCP and UDP, by which nodes discover each other.
	GossipListen string
	// GossipKeyFile encrypts gossip, and is required with TLS. It has one base64 key per line; the
	// first encrypts, and all decrypt. It is read again when it changes.
	GossipKeyFile string
	// AdvertiseGRPC, AdvertiseHTTP, AdvertiseRaft and AdvertiseGossip are the addresses advertised to
	// other nodes and to clients. Each defaults to the address that the node listens on.
	AdvertiseGRPC, AdvertiseHTTP, AdvertiseRaft, AdvertiseGossip string
	// Join lists the gossip addresses of some of the other nodes. It may include this node's own
	// address, so that all nodes can have the same list.
	Join []string
	// Expect is how many new nodes, 1 to 5, wait for each other and then create the cluster together.
	// If it is 0, this node creates no cluster. A node that is already a member ignores Expect and
	// Bootstrap.
	Expect int
	// Bootstrap creates a cluster with only this node, which others can then join.
	Bootstrap bool
	// Zone is the zone that the node runs in; logs may ask for a writer in a zone.
	Zone string
	// Voters is how many nodes vote, 3 or 5; others have the same metadata
	// and do not vote. Default 3, or 5 if more than 3 are expected.
	Voters int
	// RemoveDead is how long a node may be down before it is permanently removed. Default 72 h,
	// negative: never.
	RemoveDead time.Duration
	// LeaseTTL is how long an unresponsive node keeps the logs that it writes before other nodes take
	// them over. Default 3 s.
	LeaseTTL time.Duration
	// NoEarlyVerdicts lets an unresponsive node keep its logs for the full LeaseTTL, and does not take
	// logs away from a node that is starved, cut off from the bucket or stuck on a disk. It should be
	// the same on all nodes.
	NoEarlyVerdicts bool
	// Heartbeat is how long the other nodes wait without hearing from the leader before they elect a
	// new one. Default 600 ms; a longer time makes idle nodes cheaper.
	Heartbeat time.Duration
	// MovesPerSecond limits how many logs are moved per second to balance the nodes. Default 10,
	// negative: none.
	MovesPerSecond float64
}

// The defaults of Cluster.LeaseTTL and Cluster.MovesPerSecond.
const (
	LeaseTTLDefault       = cluster.TTLDefault
	MovesPerSecondDefault = 10
)

// on says whether the node is one of several.
func (c *Cluster) on() bool { return c.RaftListen != "" }

// stallMax returns cluster.Config.StallMax. With early verdicts, a leader whose disk hangs gives up
// before the leases that it no longer renews have expired.
func (c *Cluster) stallMax() time.Duration {
	if c.NoEarlyVerdicts {
		return 0
	}
	const longest = 3 * time.Second // the default; a long lease does not make proposals more patient
	return min(health.LimitsFor(c.LeaseTTL, c.Heartbeat).Stall, longest)
}

func (c *Config) validateCluster() error {
	x := &c.Cluster
	if x.LeaseTTL == 0 {
		x.LeaseTTL = LeaseTTLDefault
	}
	if x.MovesPerSecond == 0 {
		x.MovesPerSecond = MovesPerSecondDefault
	}
	switch {
	case !x.on() && (x.GossipListen != "" || len(x.Join) > 0 || x.Expect != 0 || x.Bootstrap):
		return errors.New("a node that is to be one of several needs an address for raft")
	case !x.on():
		return nil
	case c.Listen == "" && c.Listener == nil:
		return errors.New("a node that is one of several needs a gRPC listener: the others reach it there")
	case x.LeaseTTL < 500*time.Millisecond || x.LeaseTTL > time.Minute:
		return fmt.Errorf("leases of %v, want 500ms to 1m", x.LeaseTTL)
	}
	return nil
}
