package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
)

// metrics are those of one server.
type metrics struct {
	telemetry.Metrics
	calls          *prometheus.CounterVec // by method and code
	running        prometheus.Gauge
	appends        prometheus.Gauge
	reads          prometheus.Gauge
	received       prometheus.Counter
	sent           prometheus.Counter
	receiving      prometheus.Gauge
	stalledReads   prometheus.Counter
	connections    prometheus.Gauge
	refused        prometheus.Counter
	handshakes     prometheus.Counter
	refusedBatches prometheus.Counter

	crossZoneClients, crossZoneNodes *traffic
}

func newMetrics() *metrics {
	m := &metrics{Metrics: telemetry.Metrics{Prefix: "wpd_rpc_"}}
	m.calls = m.CounterVec("calls_total", "Calls that ended, by method and gRPC code. Internal ones are bugs, or a disk that fails.", "method", "code")
	m.running = m.Gauge("calls", "Calls in progress, streams included; at its limit, calls are refused.")
	m.appends = m.Gauge("append_streams", "Append streams: about one for each client.")
	m.reads = m.Gauge("read_streams", "Read streams, followers included.")
	m.received = m.Counter("received_bytes_total", "Bytes received on connections.")
	m.sent = m.Counter("sent_bytes_total", "Bytes sent on connections.")
	sent := m.CounterVec("cross_zone_sent_bytes_total", "Bytes sent on connections that clients and nodes of other zones have made to this node. Providers charge for them. Clients that name no zone are left out.", "peer")
	received := m.CounterVec("cross_zone_received_bytes_total", "Bytes received on connections that clients and nodes of other zones have made to this node: appends, and the records of journals.", "peer")
	m.crossZoneClients = &traffic{sent.WithLabelValues("client"), received.WithLabelValues("client")}
	m.crossZoneNodes = &traffic{sent.WithLabelValues("node"), received.WithLabelValues("node")}
	m.receiving = m.Gauge("receiving_bytes", "Bytes of batches that are being received and not handed on; at its limit, appenders wait.")
	m.refusedBatches = m.Counter("refused_batches_total", "Batches of Append streams that were answered with an error.")
	m.stalledReads = m.Counter("stalled_reads_total", "Times that a reader did not read for a second, and gave up what was fetched for it.")
	m.connections = m.Gauge("connections", "Connections: those of clients, those of nodes, and those that have yet to say whose they are while clients have all of theirs.")
	m.refused = m.Counter("refused_connections_total", "Connections that were not let in, since there were too many: at once, or after a second of silence. A rise is a client that leaks them, or a limit that is too low.")
	m.handshakes = m.Counter("failed_handshakes_total", "Connections that never spoke HTTP/2: probes, or clients of something else. While clients have all that there are for them, such count as refused.")
	return m
}
