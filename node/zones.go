package node

import (
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
)

// majorityZone returns the zone that holds a majority of the voters, if any, and the number of
// zones that have nodes.
func (n *Node) majorityZone() (zone string, zones int) {
	members := n.member.Members()
	var voters []string
	seen := make(map[string]bool)
	n.member.View(func(s *fsm.State) {
		for _, m := range members {
			zone := ""
			if x, ok := s.Node(m.Identity); ok && x.Zone != "" {
				zone, seen[x.Zone] = x.Zone, true
			}
			if m.Role == cluster.RoleVoter {
				voters = append(voters, zone)
			}
		}
	})
	return cluster.MajorityZone(voters), len(seen)
}

// zonesAtRisk is false for a cluster that was put into a single zone on purpose.
func (n *Node) zonesAtRisk() bool {
	zone, zones := n.majorityZone()
	return zone != "" && zones > 1
}

// otherZones returns the zones of the other nodes, by the address at which they serve gRPC.
func (n *Node) otherZones() map[string]string {
	zones := make(map[string]string)
	n.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if !x.Removed && x.Zone != "" && x.GRPC != "" && x.Identity != n.member.Identity() {
				zones[x.GRPC] = x.Zone
			}
		}
	})
	return zones
}
