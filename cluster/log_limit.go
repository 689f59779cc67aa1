package cluster

import (
	"maps"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// LogLimit returns the lowest limit for logs among the cluster's nodes, because each holds all metadata. A node that is
// down counts with the last limit that this member has heard of, until it is removed.
func (m *Member) LogLimit() logbudget.NodeLimit {
	h := m.leaseHolder
	h.mu.Lock()
	limits := maps.Clone(h.logLimits)
	h.mu.Unlock()
	lowest := logbudget.NodeLimit{Limit: h.ownLogLimit, Node: m.Name()}
	m.View(func(s *fsm.State) {
		for n := range s.Nodes() {
			limit := limits[n.Identity]
			counts := limit.Bytes > 0 && !n.Removed && n.Identity != m.me.Identity
			if counts && (lowest.Bytes == 0 || limit.Bytes < lowest.Bytes) {
				lowest = logbudget.NodeLimit{Limit: limit, Node: n.Name}
			}
		}
	})
	return lowest
}
