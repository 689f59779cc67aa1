package config

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/node"
)

const (
	raftAddrDefault   = "127.0.0.1:7071"
	gossipAddrDefault = "127.0.0.1:7072"
)

func (s *Settings) clusterGroup() group {
	c := &s.Node.Cluster
	c.RaftListen, c.GossipListen = raftAddrDefault, gossipAddrDefault
	c.LeaseTTL, c.RemoveDead, c.MovesPerSecond = node.LeaseTTLDefault, 72*time.Hour, node.MovesPerSecondDefault
	return group{"The cluster", "How nodes find each other. A node with none of `join`, `bootstrap` and `bootstrap_expect` runs alone and ignores the other settings in this group.", []*setting{
		{key: "join", value: &listValue{p: &c.Join}, help: "Gossip addresses of some other nodes, separated by commas. The list may include this node, so all nodes can use the same one."},
		{key: "bootstrap_expect", value: count(&c.Expect, 0, 5), help: "Create a cluster once this many new nodes have found each other. 0: off. A node that is already a member ignores it."},
		{key: "bootstrap", value: boolValue{&c.Bootstrap}, help: "Create a cluster with only this node, which others can join. It cannot be combined with bootstrap_expect."},
		{key: "raft_listen", value: address(&c.RaftListen, false), help: "Address of the Raft listener, which replicates the metadata."},
		{key: "gossip_listen", value: address(&c.GossipListen, false), help: "Address of the gossip listener (TCP and UDP), by which nodes find each other."},
		{key: "advertise_listen", value: advertised(&c.AdvertiseGRPC), unset: "the listen address", help: "Address at which clients and other nodes reach the gRPC listener."},
		{key: "advertise_http_listen", value: advertised(&c.AdvertiseHTTP), unset: "the listen address", help: "Address that the node publishes for its HTTP listener."},
		{key: "advertise_raft_listen", value: advertised(&c.AdvertiseRaft), unset: "the listen address", help: "Address at which other nodes reach the Raft listener."},
		{key: "advertise_gossip_listen", value: advertised(&c.AdvertiseGossip), unset: "the listen address", help: "Address at which other nodes reach the gossip listener."},
		{key: "zone", value: zone(&c.Zone), unset: "none", help: "Zone of this node. Votes and journals are spread over zones, and clients read in their own. A log can prefer a writer in a given zone (`wpd log create --zone`)."},
		{key: "voters", value: count(&c.Voters, 0, 5), help: "Number of Raft voters, 3 or 5. Further nodes replicate the metadata without voting. 0: 3, or 5 if more than 3 nodes are expected."},
		{key: "remove_dead_after", value: duration(&c.RemoveDead, 0, 365*24*time.Hour), help: "Permanently remove a node that has been gone this long, provided a majority remains. 0: never."},
		{key: "lease_ttl", value: duration(&c.LeaseTTL, 500*time.Millisecond, time.Minute), help: "The longest time that an unresponsive node keeps its logs. A crashed process loses them at once, and a silent or sick node after a time that grows with this one. All nodes must use the same value; a node with a different one stops."},
		{key: "no_early_verdicts", value: boolValue{&c.NoEarlyVerdicts}, help: "Leave a silent node its logs for all of `lease_ttl`, and do not take them from a node that is starved, cut off from the bucket or stuck on a disk. Use the same value on all nodes; see [deploy.md](../operations/deploy.md#silent-and-sick-nodes)."},
		{key: "moves_per_second", value: ratio(&c.MovesPerSecond, 0, 1000), help: "Number of logs moved per second to balance the nodes. 0: no balancing."},
	}}
}

// cluster is what a node is told of its cluster; nothing if it is to be alone.
func (s *Settings) cluster() node.Cluster {
	c := s.Node.Cluster
	if len(c.Join) == 0 && !c.Bootstrap && c.Expect == 0 {
		return node.Cluster{}
	}
	if c.RemoveDead == 0 {
		c.RemoveDead = -1
	}
	if c.MovesPerSecond == 0 {
		c.MovesPerSecond = -1
	}
	return c
}

// warnUnusedCluster notes the cluster settings that a node which runs alone does not use.
func (s *Settings) warnUnusedCluster() {
	if s.cluster().RaftListen != "" {
		return
	}
	for _, unused := range New().clusterGroup().settings {
		if k := s.lookup(unused.key); k.value.String() != k.def {
			s.Warnings = append(s.Warnings, k.key+" has no effect: without join, bootstrap or bootstrap_expect the node runs alone")
		}
	}
}

func advertised(p *string) value {
	v := address(p, false).(*textValue)
	v.wants = "HOST:PORT"
	return v
}

func zone(p *string) value {
	return &textValue{p: p, kind: "name", wants: ZoneRule, check: IsZone}
}

// ZoneRule describes the names that IsZone takes.
const ZoneRule = "up to 64 of A-Z a-z 0-9 . _ -"

// IsZone reports whether the setting zone takes a name.
func IsZone(name string) bool {
	return len(name) <= 64 && strings.Trim(name, nameLetters) == ""
}

// listValue is a list of addresses.
type listValue struct{ p *[]string }

func (v *listValue) Set(s string) error {
	var all []string
	for addr := range strings.SplitSeq(s, ",") {
		if addr = strings.TrimSpace(addr); addr == "" {
			continue
		}
		_, port, err := net.SplitHostPort(addr)
		if n, perr := strconv.ParseUint(port, 10, 16); err != nil || perr != nil || n == 0 {
			return errors.New("want " + v.values())
		}
		all = append(all, addr)
	}
	*v.p = all
	return nil
}

func (v *listValue) String() string { return strings.Join(*v.p, ",") }
func (*listValue) Type() string     { return "addresses" }
func (*listValue) values() string   { return "HOST:PORT, with commas between several" }

// ratioValue is a number that need not be whole.
type ratioValue struct {
	p        *float64
	from, to float64
}

func ratio(p *float64, from, to float64) value { return ratioValue{p, from, to} }

func (v ratioValue) Set(s string) error {
	n, err := cmdline.ParseNumber(s)
	if err != nil || !(n >= v.from && n <= v.to) {
		return errors.New("want " + v.values())
	}
	*v.p = n
	return nil
}

func (v ratioValue) String() string { return strconv.FormatFloat(*v.p, 'g', -1, 64) }
func (ratioValue) Type() string     { return "number" }
func (v ratioValue) values() string {
	return strconv.FormatFloat(v.from, 'g', -1, 64) + " to " + strconv.FormatFloat(v.to, 'g', -1, 64)
}
