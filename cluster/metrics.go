package cluster

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/telemetry"
)

// metrics are a member's collectors, which live as long as the member.
type metrics struct {
	*telemetry.Metrics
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
	membersHealthy prometheus.Gauge
	tolerance      prometheus.Gauge
	lease          *leaseMetrics
}

func newMetrics() *metrics {
	s := &telemetry.Metrics{Prefix: "wpd_cluster_"}
	return &metrics{
		Metrics:        s,
		commits:        s.CounterVec("commits_total", "Raft commands applied on this node, by kind, including those replayed at startup. They grow with chains, cuts and moves of logs, never with appends: compare with wpd_wal_appended_batches_total to see whether metadata is on the write path.", "command"),
		proposals:      s.CounterVec("proposals_total", "Metadata commands proposed, by outcome. They grow with chains and moves of logs, never with appends; refused ones rising means that callers decide on old metadata, uncertain ones that leadership is lost.", "outcome"),
		proposeSeconds: s.Histogram("propose_seconds", "Time from a proposal until it was applied. A rise means slow disks or a slow network between voters, or no leader.", prometheus.ExponentialBuckets(0.0001, 2, 16)),
		installs:       s.Counter("snapshots_received_total", "Metadata snapshots that a leader sent to this node. A rise means that it was new, or further behind than the raft log reaches."),
		snapshotBytes:  s.Gauge("snapshot_bytes", "Size of the last metadata snapshot. A rise means more logs, chains, extents or cuts."),
		failed:         s.Gauge("failed", "1 once this member has failed and the node must be stopped."),
		refused:        s.Counter("raft_connections_refused_total", "Connections to raft's address that were not those of a member. A rise means a node of another cluster, a removed node, or an unknown client."),
		abdications:    s.Counter("abdications_total", "Times that this leader gave up leadership because its disk or its state machine stalled, its disk was nearly full, or a majority's renewals did not reach it. A rise means a disk that is about to fail, or a blocked gRPC port."),
		free:           s.Gauge("disk_free_bytes", "Bytes free on the disk of the data directory. Below min_free the node takes no writes."),
		short:          s.Gauge("disk_short", "1 while the disk of the data directory is nearly full and the node therefore refuses writes. Alert on it, and free disk space."),
		leads:          s.Gauge("leads", "1 while this member is the leader. Its metrics about members are valid only then."),
		members:        s.Gauge("members", "Members of the raft group, as the leader sees it."),
		membersHealthy: s.Gauge("members_well", "Members that are in contact with the leader and keep up with the raft log. A lasting shortfall means that a node must be repaired or removed."),
		tolerance:      s.Gauge("failure_tolerance", "How many voters may still fail before the cluster loses its quorum. 0 means that the next failure stops it."),
		lease:          newLeaseMetrics(),
	}
}

// register registers everything, gauges of the state included.
func (m *metrics) register(r prometheus.Registerer, state *machine) error {
	gauge := func(name, help string, value func(*fsm.State) float64) {
		m.GaugeFunc(name, help, func() (v float64) {
			state.view(func(s *fsm.State) { v = value(s) })
			return v
		})
	}
	gauge("applied_index", "Raft index of the last command applied here. A rise that follows appends means that metadata is on the write path.",
		func(s *fsm.State) float64 { return float64(s.AppliedIndex()) })
	gauge("logs", "Logs in the metadata. Unbounded growth means that a client keeps creating logs, for example one per request.",
		func(s *fsm.State) float64 { return float64(s.LogCount()) })
	gauge("chains", "Chains in the metadata, sealed ones included. A fast rise means restarts or lost leases.",
		func(s *fsm.State) float64 { return float64(s.ChainCount()) })
	m.All = append(m.All, m.lease.collectors()...)
	return m.Register(r)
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
