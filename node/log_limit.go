package node

import (
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/admission/logbudget"
)

// limitedMeta is the metadata as package wal gets them.
type limitedMeta struct{ *cluster.Member }

var _ logbudget.Limiter = limitedMeta{}

// LogLimit implements logbudget.Limiter.
func (m limitedMeta) LogLimit() logbudget.NodeLimit { return cluster.LogLimit(m.Member) }

// logsUsed returns how much of the memory for logs is used at the cluster's smallest node.
func (m limitedMeta) logsUsed() (ratio float64) {
	limit := m.LogLimit()
	m.View(func(s *fsm.State) { ratio = limit.Used(s) })
	return ratio
}
