package node

import (
	"sync/atomic"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// trackBusiest samples the traffic of the node's logs until it closes. It returns report, extended
// by the last result. A renewal must not wait for a walk through all logs.
func (n *Node) trackBusiest(report func() cluster.Report) func() cluster.Report {
	var last atomic.Pointer[cluster.Report]
	last.Store(&cluster.Report{})
	n.wg.Go(func() {
		var tracker cluster.RateTracker
		for retry.Sleep(n.draining, cluster.RateEvery) == nil {
			busiest, sum := tracker.Sample(n.appendedBytes)
			last.Store(&cluster.Report{SteadyBytesPerSec: sum, Busiest: busiest})
		}
	})
	return func() cluster.Report {
		r, steady := report(), last.Load()
		r.Busiest, r.SteadyBytesPerSec = steady.Busiest, steady.SteadyBytesPerSec
		return r
	}
}

// appendedBytes yields the byte counter of each log that had appends lately.
func (n *Node) appendedBytes(yield func(fragment.LogID, uint64) bool) {
	if n.logs.Report().BytesPerSec == 0 {
		return
	}
	for l := range n.logs.Owned() {
		if l.BytesPerSec > 0 && !yield(l.Log, l.Bytes) {
			return
		}
	}
}
