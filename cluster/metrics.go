package cluster

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// metrics of a member. The collectors live as long as the member.
type metrics struct {
	commits        *prometheus.CounterVec
	proposals      *prometheus.CounterVec
	proposeSeconds prometheus.Histogram
	snapshotBytes  prometheus.Gauge
	installs       prometheus.Counter
	failed         prometheus.Gauge
	refused        prometheus.Counter
	abdications    prometheus.Counter
	free           prometheus.Gauge
	short          prometheus.Gauge
	leads          prometheus.Gauge
	members        prometheus.Gauge
	membersWell    prometheus.Gauge
	tolerance      prometheus.Gauge
	lease          *leaseMetrics

	registered []prometheus.Collector
}

func newMetrics() *metrics {
	return &metrics{
		commits: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "wpd_cluster_commits_total",
			Help: "Raft commands applied on this node, by kind, including those replayed at startup. They grow with chains, cuts and moves of logs, never with appends: compare with wpd_wal_appended_batches_total to see whether metadata is on the write path.",
		}, []string{"command"}),
		proposals: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "wpd_cluster_proposals_total",
			Help: "Metadata commands proposed, by outcome. They grow with chains and moves of logs, never with appends; refused ones rising means that callers decide on old metadata, uncertain ones that leadership is lost.",
		}, []string{"outcome"}),
		proposeSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "wpd_cluster_propose_seconds",
			Help:    "Time from a proposal until it was applied. A rise means slow disks or a slow network between voters, or no leader.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		installs: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "wpd_cluster_snapshots_received_total",
			Help: "Metadata snapshots that a leader sent to this node. A rise means that it was new, or further behind than the raft log reaches.",
		}),
		snapshotBytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_snapshot_bytes",
			Help: "Size of the last metadata snapshot. A rise means more logs, chains, extents or cuts.",
		}),
		failed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_failed",
			Help: "1 once this member has failed and the node must be stopped.",
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "wpd_cluster_raft_connections_refused_total",
			Help: "Connections to raft's address that were not those of a member. A rise means a node of another cluster, a removed node, or an unknown client.",
		}),
		abdications: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "wpd_cluster_abdications_total",
			Help: "Times that this leader gave up leadership because its disk or its state machine stalled, or its disk was nearly full. A rise means a disk that is about to fail.",
		}),
		free: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_disk_free_bytes",
			Help: "Bytes free on the disk of the data directory. Below min_free the node takes no writes.",
		}),
		short: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_disk_short",
			Help: "1 while the disk of the data directory is nearly full and the node therefore refuses writes. Alert on it, and free disk space.",
		}),
		leads: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_leads",
			Help: "1 while this member is the leader. Its metrics about members are valid only then.",
		}),
		members: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_members",
			Help: "Members of the raft group, as the leader sees it.",
		}),
		membersWell: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_members_well",
			Help: "Members that are in contact with the leader and keep up with the raft log. A lasting shortfall means that a node must be repaired or removed.",
		}),
		tolerance: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "wpd_cluster_failure_tolerance",
			Help: "How many voters may still fail before the cluster loses its quorum. 0 means that the next failure stops it.",
		}),
		lease: newLeaseMetrics(),
	}
}

// register registers everything, gauges of the state included.
func (m *metrics) register(r prometheus.Registerer, state *machine) error {
	if r == nil {
		return nil
	}
	gauge := func(name, help string, value func(*fsm.State) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (v float64) {
			state.view(func(s *fsm.State) { v = value(s) })
			return v
		})
	}
	for _, c := range append(m.lease.collectors(),
		m.commits, m.proposals, m.proposeSeconds, m.snapshotBytes, m.installs, m.failed,
		m.refused, m.abdications, m.free, m.short, m.leads, m.members, m.membersWell, m.tolerance,
		gauge("wpd_cluster_applied_index", "Raft index of the last command applied here. A rise that follows appends means that metadata is on the write path.",
			func(s *fsm.State) float64 { return float64(s.AppliedIndex()) }),
		gauge("wpd_cluster_logs", "Logs in the metadata. Unbounded growth means that a client keeps creating logs, for example one per request.",
			func(s *fsm.State) float64 { return float64(s.LogCount()) }),
		gauge("wpd_cluster_chains", "Chains in the metadata, sealed ones included. A fast rise means restarts or lost leases.",
			func(s *fsm.State) float64 { return float64(s.ChainCount()) }),
	) {
		if err := r.Register(c); err != nil {
			m.unregister(r)
			return err
		}
		m.registered = append(m.registered, c)
	}
	return nil
}

func (m *metrics) unregister(r prometheus.Registerer) {
	for _, c := range m.registered {
		r.Unregister(c)
	}
	m.registered = nil
}

func (m *metrics) proposed(begin time.Time, err error) {
	m.proposals.WithLabelValues(outcome(err)).Inc()
	m.proposeSeconds.Observe(time.Since(begin).Seconds())
}

// committed counts a command that was applied.
func (m *metrics) committed(c *fsmpb.Command) {
	r := c.ProtoReflect()
	if kind := r.WhichOneof(r.Descriptor().Oneofs().ByName("command")); kind != nil {
		m.commits.WithLabelValues(string(kind.Name())).Inc()
	}
}

func outcome(err error) string {
	switch {
	case err == nil:
		return "applied"
	case errors.Is(err, ErrUncertain):
		return "uncertain"
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrClosed), errors.Is(err, ErrBusy), errors.Is(err, ErrFailed),
		errors.Is(err, ErrUnreachable), errors.Is(err, ErrRefused):
		return "not_done"
	}
	return "refused"
}
