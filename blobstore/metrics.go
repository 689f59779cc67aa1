package blobstore

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"gocloud.dev/gcerrors"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/internal/telemetry"
)

// op names an operation in metrics and errors.
type op string

const (
	opCreate op = "create"
	opRead   op = "read"
	opList   op = "list"
	opDelete op = "delete"
)

// metrics counts what a bucket does.
type metrics struct {
	requests   *prometheus.CounterVec   // by op, result
	seconds    *prometheus.HistogramVec // by op
	retries    *prometheus.CounterVec   // by op
	conflicts  *prometheus.CounterVec   // by whose
	bytes      *prometheus.CounterVec   // by op
	failing    prometheus.Gauge
	hedges     *prometheus.CounterVec // by won
	readHedges *prometheus.CounterVec // by won
	limit      *prometheus.GaugeVec   // by kind
	waits      *prometheus.CounterVec // by kind
	waited     *prometheus.CounterVec // by kind

	// By direction:
	linkBytes, linkRate  *prometheus.GaugeVec
	linkFull, linkWaited *prometheus.CounterVec

	// attempts are those of this bucket alone. The counters above may be shared with others.
	attempts map[op]*atomic.Uint64
}

// Requests counts attempts at the store, by kind. A listing counts once, however many pages it has.
type Requests struct{ Create, Read, List, Delete uint64 }

// Requests returns the attempts that the bucket has made since it was opened.
func (b *Bucket) Requests() Requests {
	n := b.metrics.attempts
	return Requests{Create: n[opCreate].Load(), Read: n[opRead].Load(), List: n[opList].Load(), Delete: n[opDelete].Load()}
}

// newMetrics registers the metrics, or reuses those that another bucket has registered there.
func newMetrics(reg prometheus.Registerer) *metrics {
	s := telemetry.Metrics{Prefix: "wpd_blobstore_", Shared: reg}
	return &metrics{
		attempts:   map[op]*atomic.Uint64{opCreate: {}, opRead: {}, opList: {}, opDelete: {}},
		requests:   s.CounterVec("requests_total", "Attempts made at the object store, by operation and result. A rise of results other than ok, exists, not_found and key_busy means that the store is failing; each is retried. key_busy is a 429 for a hedge or a retry whose key is still being written, or for a check of the store.", "op", "result"),
		seconds:    s.HistogramVec("request_seconds", "Time of one attempt at the object store, failed ones included. A rise means a slower store or network.", prometheus.ExponentialBuckets(0.00025, 2, 18), "op"), // 250 µs to 33 s
		retries:    s.CounterVec("retries_total", "Attempts that repeated a failed one. A rise means that callers wait for the store longer than one request.", "op"),
		conflicts:  s.CounterVec("conflicts_total", "Creates that found an object. own: our own bytes, the reply had been lost; a rise means an unreliable network to the store. other: a seal or another writer.", "whose"),
		bytes:      s.CounterVec("bytes_total", "Bytes of objects created and read.", "op"),
		failing:    s.Gauge("creates_failing", "Creates whose last attempt failed and that are being tried again. Above zero for long means that nothing is acknowledged: look at the log for the reason."),
		hedges:     s.CounterVec("hedges_total", "Creates sent a second time because the first was slow, by which of them was stored. A high count of second means that hedging helps; a high count of neither means that the store has other problems.", "won"),
		readHedges: s.CounterVec("read_hedges_total", "Reads sent a second time because the first was slow, by which of them was answered first.", "won"),
		limit:      s.GaugeVec("in_flight_limit_requests", "Adaptive limit on concurrent requests to the store, by kind (writes, reads, background_writes, background_reads); 0: no limit, because the store has not throttled recently. A low value means that the store throttles or is slow. It changes only while there are requests.", "kind"),
		waits:      s.CounterVec("limit_waits_total", "Requests that waited for the concurrency limit, by kind. A rise means that the load exceeds what the store accepts.", "kind"),
		waited:     s.CounterVec("limit_wait_seconds_total", "Time that requests waited for the concurrency limit, by kind.", "kind"),

		linkBytes:  s.GaugeVec("link_limit_bytes", "Adaptive limit on the bytes in flight to (up) or from (down) the store. It is 4 GiB until the link has shown a bottleneck, and then follows the delivered rate.", "direction"),
		linkRate:   s.GaugeVec("link_bytes_per_second", "Rate that the link to the store delivered the last time it had large requests, by direction. While the link is full, this is its capacity.", "direction"),
		linkFull:   s.CounterVec("link_full_seconds_total", "Time during which the link to the store was the limit, by direction: more bytes in flight would only have taken longer. A rate near 1 means that the node needs a faster link, or fewer bulk clients.", "direction"),
		linkWaited: s.CounterVec("link_wait_seconds_total", "Time that requests waited for the limit on bytes in flight, by direction.", "direction"),
	}
}

// link returns the metrics of one direction.
func (m *metrics) link(direction string) link.Metrics {
	return link.Metrics{
		Limit: m.linkBytes.WithLabelValues(direction), Rate: m.linkRate.WithLabelValues(direction),
		FullSeconds: m.linkFull.WithLabelValues(direction), WaitSeconds: m.linkWaited.WithLabelValues(direction),
	}
}

// limiter makes a limiter that reports to these metrics.
func (m *metrics) limiter(kind string) *limiter {
	return &limiter{
		gauge: m.limit.WithLabelValues(kind), waits: m.waits.WithLabelValues(kind), seconds: m.waited.WithLabelValues(kind),
	}
}

// done counts one attempt.
func (m *metrics) done(op op, err error, took time.Duration) {
	m.attempts[op].Add(1)
	m.requests.WithLabelValues(string(op), result(err)).Inc()
	m.seconds.WithLabelValues(string(op)).Observe(took.Seconds())
}

// hedged counts an attempt that sent more than one request.
func (m *metrics) hedged(op op, won string) {
	if op == opRead {
		m.readHedges.WithLabelValues(won).Inc()
		return
	}
	m.hedges.WithLabelValues(won).Inc()
}

// result names an outcome in metrics.
func result(err error) string {
	code := gcerrors.Code(err)
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, fs.ErrExist):
		return "exists"
	case errors.Is(err, fs.ErrNotExist):
		return "not_found"
	case errors.Is(err, ErrKey):
		return "bad_key"
	case errors.Is(err, ErrShort):
		return "short"
	case keyBusy(err):
		return "key_busy"
	case throttled(err):
		return "throttled"
	case errors.Is(err, context.DeadlineExceeded) || code == gcerrors.DeadlineExceeded:
		return "timeout"
	case errors.Is(err, context.Canceled) || code == gcerrors.Canceled:
		return "canceled"
	case errors.Is(err, fs.ErrPermission) || code == gcerrors.PermissionDenied || errors.Is(err, syscall.EROFS):
		return "denied"
	case DiskFull(err):
		return "full"
	}
	return "error"
}

// DiskFull reports whether a disk or a quota is full.
func DiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
