package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
)

// registerMetrics exports the node's identity and state.
func (n *Node) registerMetrics() error {
	set := telemetry.Metrics{All: []prometheus.Collector{n.cursors, n.groups.Admin(), n.subscriptions, n.txns, sickCollector{n.member}, backupCollector{n.member}}}
	if j := n.journals.buckets; j.used {
		set.All = append(set.All, &bucketjournal.MeterCollector{Meters: j.meters, Problems: j.problems})
	}
	if n.auth != nil {
		set.All = append(set.All, n.auth.Collectors()...)
	}
	if n.credentials.certs != nil {
		if err := n.register(n.credentials.certificateExpiry()); err != nil {
			return err
		}
	}
	if err := errors.Join(n.register(n.httpMetrics...), n.registerLogMetrics(), n.serveKafka()); err != nil {
		return err
	}
	set.GaugeFunc("wpd_cluster_sealing_chains", "Chains of the whole cluster that wait for their seal. Their logs take no appends meanwhile; it normally takes seconds.", n.sealingChains)
	set.All = append(set.All, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "wpd_node_info", Help: "Always 1; the labels say who answers.",
		ConstLabels: prometheus.Labels{
			"node": n.member.Name(), "identity": n.member.Identity(), "cluster": n.member.ClusterID().String(),
			"version": n.cfg.Version, "commit": n.cfg.Commit,
		},
	}, func() float64 { return 1 }))
	set.GaugeFunc("wpd_node_start_time_seconds", "When the node began to open, in seconds since 1970. A rise is a restart.", func() float64 { return float64(n.started.UnixMilli()) / 1e3 })
	set.Flag("wpd_node_ready", "1 while nothing that the node knows speaks against appends; 0 for long is an alarm, /readyz or wpd status says why.",
		func() bool { return n.kind.knownReady() == nil && !n.isDraining() })
	set.Flag("wpd_cluster_zone_majority", "1 while the nodes are in several zones, and one of them holds a majority of the voters. Its loss stops the cluster.", n.zonesAtRisk)
	set.GaugeFunc("wpd_gc_retention_paused_logs", "Logs of the whole cluster whose retention a recovery has paused. They grow until wpd gc resume --retention.",
		func() float64 { return float64(n.retentionPaused()) })
	set.GaugeFunc("wpd_cluster_last_backup_timestamp_seconds", "The moment of the cluster's last backup without damage or missing entries, in seconds since 1970; 0: none is recorded. Subtract it from time() for the age.",
		func() float64 { return float64(n.lastBackup().GetTimeMicros()) / 1e6 })
	set.GaugeFunc("wpd_node_memory_used_ratio", "Memory in use, without garbage, as a share of what memory_limit allows. From 1 on, the node takes no new producers and groups. 0: it has no limit.", memlimit.Used)
	set.CounterFunc("wpd_node_memory_refusals_total", "New producers, groups and large atomic appends that the node has refused because its memory was full.", memlimit.Refusals)
	set.GaugeFunc("wpd_node_searches_waiting", "Filtered reads and other searches that wait for their token's read quota.", func() float64 { return float64(readquota.Waiting()) })
	set.Flag("wpd_node_draining", "1 once the node is about to stop.", n.isDraining)
	set.All = append(set.All, limits.Gauge("logs", func() float64 { return logsUsed(n.member) }))
	set.All = append(set.All, limits.OfMetadata(n.member.View)...)
	return n.register(set.All...)
}

func (n *Node) sealingChains() (count float64) {
	n.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.State == fsm.ChainSealing {
				count++
			}
		}
	})
	return count
}

// register exports metrics until the node is closed.
func (n *Node) register(all ...prometheus.Collector) error {
	r := n.cfg.Registerer
	if r == nil {
		return nil
	}
	for _, c := range all {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
		n.closers = append(n.closers, func(context.Context) error {
			if !r.Unregister(c) {
				return errors.New("a metric of the node was already removed from the registry")
			}
			return nil
		})
	}
	return nil
}
