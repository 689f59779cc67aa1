package node

import (
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
)

// logsUsed returns how much of the memory for logs is used at the cluster's smallest node.
func logsUsed(m *cluster.Member) (ratio float64) {
	limit := m.LogLimit()
	m.View(func(s *fsm.State) { ratio = limit.Used(s) })
	return ratio
}
