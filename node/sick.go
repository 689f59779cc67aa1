package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// sickNodes returns the verdicts that a member has heard of, sorted by name. It asks no other node.
func sickNodes(m *cluster.Member) (all []*adminv1.SickNode) {
	verdicts := cluster.Verdicts(m)
	if len(verdicts) == 0 {
		return nil
	}
	m.View(func(s *fsm.State) {
		for identity, v := range verdicts {
			if x, ok := s.Node(identity); ok && !x.Removed {
				all = append(all, &adminv1.SickNode{
					NodeId: x.Name, Cause: v.Cause.String(), Symptom: v.Cause.Symptom(), SinceMicros: v.Since.UnixMicro(),
				})
			}
		}
	})
	slices.SortFunc(all, func(a, b *adminv1.SickNode) int { return cmp.Compare(a.NodeId, b.NodeId) })
	return all
}

// markSick adds the verdicts that a member has heard of to a list of nodes.
func markSick(m *cluster.Member, nodes []*adminv1.Node) {
	for _, sick := range sickNodes(m) {
		for _, x := range nodes {
			if x.NodeId == sick.NodeId {
				x.Sick = sick
			}
		}
	}
}

// refuseIfSick returns an error that ends with advice if a node is sick, and otherwise nil.
func refuseIfSick(m *cluster.Member, x *fsm.Node, advice string) error {
	v, sick := cluster.Verdicts(m)[x.Identity]
	if !sick {
		return nil
	}
	return fmt.Errorf("%w: node %s: %v; %s", api.ErrForbidden, x.Name, &health.SickError{Verdict: v}, advice)
}

// addressCheckTimeout is short, because a node that has just fallen silent delays the list of nodes by that much.
const addressCheckTimeout = 250 * time.Millisecond

// markWrongAddresses calls the nodes that seem healthy, and marks those for which another node answers. Their renewals
// do not show that, because those go the other way.
func (p *peers) markWrongAddresses(ctx context.Context, nodes []*adminv1.Node) {
	ctx, cancel := context.WithTimeout(ctx, addressCheckTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, x := range nodes {
		if x.LeaseHeld && x.Sick == nil && x.Role != "leader" {
			wg.Go(func() { x.WrongAddress = errors.Is(p.ping(ctx, x.Identity), health.ErrWrongNode) })
		}
	}
	wg.Wait()
}

var sickSinceDesc = prometheus.NewDesc("wpd_cluster_sick_since_timestamp_seconds",
	"Since when a node is sick, in seconds since 1970. Every node reports all sick nodes, as last heard from the leader. "+
		"A node that is well reports 0 for itself, with the cause none.",
	[]string{"member", "cause"}, nil)

// sickCollector exports at most one series for each node.
type sickCollector struct{ member *cluster.Member }

// Describe implements prometheus.Collector.
func (sickCollector) Describe(descs chan<- *prometheus.Desc) { descs <- sickSinceDesc }

// Collect implements prometheus.Collector.
func (c sickCollector) Collect(metrics chan<- prometheus.Metric) {
	well := true
	for _, x := range sickNodes(c.member) {
		metrics <- prometheus.MustNewConstMetric(sickSinceDesc, prometheus.GaugeValue, float64(x.SinceMicros)/1e6, x.NodeId, x.Cause)
		if x.NodeId == c.member.Name() {
			well = false
		}
	}
	if well {
		metrics <- prometheus.MustNewConstMetric(sickSinceDesc, prometheus.GaugeValue, 0, c.member.Name(), "none")
	}
}
