package cluster

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
)

// leaseMetrics covers leases, at the holder and at the leader, and calls forwarded to the
// leader.
type leaseMetrics struct {
	set         *telemetry.Metrics
	held        prometheus.Gauge
	lapses      prometheus.Counter
	timeouts    prometheus.Counter
	skew        prometheus.Gauge
	renewals    *prometheus.CounterVec
	renewSecs   prometheus.Histogram
	served      *prometheus.CounterVec
	takeovers   prometheus.Counter
	crashes     prometheus.Counter
	verdicts    *prometheus.CounterVec
	sealers     prometheus.Counter
	forwardings *prometheus.CounterVec
}

func newLeaseMetrics() *leaseMetrics {
	s := &telemetry.Metrics{Prefix: "wpd_cluster_"}
	return &leaseMetrics{
		set:         s,
		held:        s.Gauge("lease_held", "Chains that this node holds the lease of. 0 on a node that writes logs means that it can't reach the leader, or that another node takes them over."),
		lapses:      s.Counter("lease_lapses_total", "Leases of this node that expired by its own clocks, including those of chains that ended as planned. A rise means pauses of the process, a slow or changing leader, or a clock that jumps."),
		timeouts:    s.Counter("lease_timeouts_total", "Leases that expired because no renewal was answered for lease_ttl. The planned end of a chain does not count. A rise means pauses, packet loss, or no leader."),
		skew:        s.Gauge("lease_clock_skew_seconds", "Lower bound on how far this node's wall clock is ahead of the leader's; negative if it is behind. Beyond one second the node takes no logs: set its clock."),
		renewals:    s.CounterVec("lease_renewals_total", "Renewals that this node sent, by outcome. Any outcome other than renewed risks lease expiry: refused means that the node was removed or started twice, the others that no leader answers.", "outcome"),
		renewSecs:   s.Histogram("lease_renew_seconds", "Time from sending a renewal to its answer. Near the lease's time to live, leases expire.", prometheus.ExponentialBuckets(0.0005, 2, 14)),
		served:      s.CounterVec("lease_answers_total", "Renewals that this node answered as the leader, by outcome. Refused ones come from removed nodes and old starts.", "outcome"),
		takeovers:   s.Counter("lease_takeovers_total", "Chains that this node, as the leader, gave to another node to seal because their writer crashed, was sick or let its lease expire. Each moves logs and costs a seal."),
		crashes:     s.Counter("lease_crash_takeovers_total", "Takeovers that did not wait for the lease, because a majority found the writer's ports closed. If no process died, a firewall rejects connections between nodes."),
		verdicts:    s.CounterVec("verdicts_total", "Times that this node, as the leader, found a node sick, by cause. Each moves that node's logs. A steady rise means a fault that comes and goes, or a lease_ttl that is too short for the machines.", "cause"),
		sealers:     s.Counter("lease_sealers_replaced_total", "Times that this node, as the leader, asked another node to seal a chain because the first was gone or slow. A rise means a slow store, or dying nodes."),
		forwardings: s.CounterVec("forwarded_total", "Calls that this node forwarded to the leader, by call and outcome. Proposals grow with chains and moves of logs, never with appends; uncertain ones mean that leaders die or can't be reached.", "call", "outcome"),
	}
}

func (m *leaseMetrics) collectors() []prometheus.Collector { return m.set.All }

func (m *leaseMetrics) forwarded(call string, err error) {
	m.forwardings.WithLabelValues(call, peerOutcome(err)).Inc()
}

// peerOutcome names how a call to another member ended.
func peerOutcome(err error) string {
	switch {
	case err == nil:
		return "answered"
	case errors.Is(err, ErrUncertain):
		return "uncertain"
	case errors.Is(err, ErrRefused):
		return "refused"
	case errors.Is(err, ErrNotLeader):
		return "not_leader"
	case errors.Is(err, ErrUnreachable), errors.Is(err, ErrBusy), errors.Is(err, ErrClosed):
		return "not_done"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return "timeout"
	}
	return "failed"
}
