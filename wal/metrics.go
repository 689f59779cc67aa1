package wal

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/chains"
)

// metrics counts what a Service does. Stats and the exported metrics read the same counters.
type metrics struct {
	*telemetry.Metrics
	start time.Time

	batches, entries, bytes atomic.Uint64 // acknowledged, each once
	repeats                 atomic.Uint64 // batches acknowledged again
	evicted                 atomic.Uint64 // Kafka producers forgotten before their expiry
	inFlight                atomic.Int64  // bytes of batches that were accepted but not answered

	waiting  atomic.Int64 // unanswered appends, accepted or not
	progress atomic.Int64 // time of the last answer, or of the first append after idling; ns since start
	recent   recentTimes

	ackSeconds prometheus.Histogram
	refused    *prometheus.CounterVec // by reason
}

func newMetrics() *metrics {
	set := &telemetry.Metrics{Prefix: "wpd_wal_"}
	m := &metrics{
		Metrics: set, start: time.Now(),
		ackSeconds: set.Histogram("ack_seconds", "Time from the arrival of a batch until it was acknowledged, including the wait for buffer space. A rise means a slower store, or more bytes than it takes.", prometheus.ExponentialBuckets(0.0005, 2, 16)), // 0.5 ms to 16 s
		refused:    set.CounterVec("refused_batches_total", "Batches that were not acknowledged, by reason. Clients resend unavailable, moved and uncertain ones, and a rise of those means trouble in this node or the store. A rise of the others means invalid, outdated or competing clients.", "reason"),
	}
	for _, r := range reasons { // export each label as 0, so that its first refusal shows as a rise
		m.refused.WithLabelValues(r.name)
	}
	return m
}

// register exports the metrics of s. Unregister removes them.
func (m *metrics) register(r prometheus.Registerer, s *Service) error {
	m.CounterFunc("lost_ranges_total", "Ranges of acknowledged entries that readers were told are lost or damaged, other than accepted losses. Any rise is an alarm: wpd verify lists the ranges.", s.reads.Losses.Load)
	m.CounterFunc("appended_batches_total", "Batches acknowledged, each once. A fall of the rate means less load, or a store that hangs.", m.batches.Load)
	m.CounterFunc("appended_entries_total", "Entries of acknowledged batches.", m.entries.Load)
	m.CounterFunc("appended_bytes_total", "Bytes of acknowledged batches, as they are stored.", m.bytes.Load)
	m.CounterFunc("repeated_batches_total", "Batches that were stored already and were sent again. A rise means that clients lose their connections, or that their answers come too late.", m.repeats.Load)
	m.CounterFunc("evicted_kafka_producers_total", "Idempotent Kafka producers that a log forgot early, because it had 4,096. A retry of such a producer may be stored twice. A rise means many short-lived producers.", m.evicted.Load)
	m.CounterFunc("read_batches_total", "Batches given to readers.", s.reads.Batches.Load)
	m.CounterFunc("read_bytes_total", "Bytes of batches given to readers.", s.reads.Bytes.Load)
	m.GaugeFunc("in_flight_bytes", "Bytes of batches that were taken and not answered yet. Near the buffer's size, appenders wait: the store is slower than they are.",
		func() float64 { return float64(max(m.inFlight.Load(), 0)) })
	m.GaugeFunc("buffer_limit_bytes", "The setting buffer: appends wait while this much is not durable.", func() float64 { return float64(s.cfg.BufferBytes) })
	m.GaugeFunc("waiting_appends", "Appends that were not answered yet, including those that wait for buffer space.",
		func() float64 { return float64(max(m.waiting.Load(), 0)) })
	m.CounterFunc("cache_hits_total", "Look-ups that found a fragment or an index in the cache.", func() uint64 { h, _, _ := s.cache.Stats(); return h })
	m.CounterFunc("cache_misses_total", "Look-ups that went on to the object store. A rise means readers of what is old, or a cache that is too small.",
		func() uint64 { _, n, _ := s.cache.Stats(); return n })
	m.GaugeFunc("cache_bytes", "Bytes in the cache of fragments.", func() float64 { _, _, n := s.cache.Stats(); return float64(n) })
	m.GaugeFunc("prefetched_bytes", "Bytes that readers have fetched ahead, all together. At their limit, readers get only what they need next.",
		func() float64 { return float64(s.Prefetched()) })
	m.GaugeFunc("attached_logs", "Logs attached to chains that this node writes. A rise means more logs in use, each of which takes memory.",
		func() float64 { return float64(s.logs.countAttached()) })
	m.GaugeFunc("chains", "Chains that this node writes: one for all logs, and one for each log in use that has its own. Each of these costs requests of its own.",
		func() float64 { return float64(len(s.chains.Live())) })
	m.GaugeFunc("lapsed_leases", "Chains of this node whose lease has expired: nothing is written to them until the leader renews it. Not 0 for long, while the node runs, means that it is cut off from the others.",
		func() float64 {
			return float64(len(slices.DeleteFunc(s.chains.Live(), func(c *chains.Chain) bool { return s.meta.LeaseHeld(c.Epoch) })))
		})
	m.GaugeFunc("journal_fallback_logs", "Logs with durability journal that this node acknowledges from the bucket, because too few journals work or request_budget cannot pay for them. wpd status says why.",
		func() float64 { return float64(s.logs.fallbacks()) })
	m.GaugeFunc("journal_failing_members", "Journals of this node's chains that take no records. With one more, their logs fall back to the bucket. wpd status names them.",
		func() float64 { return float64(len(s.JournalStatus().Failing)) })
	m.GaugeFunc("journal_slow_chains", "Journal chains of this node whose commits take over three times as long as uploads to the bucket. wpd status says why.",
		func() float64 { return float64(len(s.JournalStatus().Slow)) })
	m.GaugeFunc("producers", "Producers in the tables of logs in use. A rise means more writers, or named producers that are no longer used; each takes memory.",
		func() float64 { return float64(s.logs.countProducers()) })
	m.GaugeFunc("followed_chains", "Chains of other nodes that this one follows for its readers.", func() float64 { return float64(s.reads.Followed()) })
	m.CounterFunc("broken_feeds_total", "Feeds of other nodes' chains that broke; they are asked for again. A rise means that nodes, or the network between them, come and go.", s.reads.BrokenFeeds.Load)
	m.CounterFunc("walks_total", "Times that the bucket was asked what is durable of another node's chain. A rise means that readers wait while its writer can't be reached.", s.reads.Walks.Load)
	m.All = append(m.All, s.scrub.ProblemGauge())
	m.All = append(m.All, s.limitGauges()...)
	m.CounterFunc("scrubbed_bytes_total", "Bytes read of the bucket to find damage. Its rate is at most scrub_rate; 0 for long, within a pass, is a store that does not answer.", s.scrub.BytesRead)
	m.CounterFunc("scrub_passes_total", "Passes over what this node scrubs. No rise for much longer than the bytes take at scrub_rate means that the store does not answer.", func() uint64 { return s.Scrub().Passes })
	m.GaugeFunc("scrub_pass_seconds", "How long a pass of this node's scrub takes, estimated while one is under way. Damage can go unnoticed for that long. It rises with the stored bytes; raise scrub_rate to shorten it.",
		func() float64 { return s.Scrub().PassDuration(time.Now()).Seconds() })
	m.GaugeFunc("scrub_problems", "Objects, and lost ranges of entries, that are damaged, missing or not ours, and that the last passes have found. Not 0 is an alarm: wpd status names them.",
		func() float64 { return float64(s.Scrub().ProblemsTotal) })
	m.GaugeFunc("scrub_skipped", "Objects and listings that the last passes could not read, as the store did not give them though it gave others. Not 0: look at the permissions, and the log.", func() float64 { return float64(s.Scrub().Skipped) })
	m.Flag("cut_failing", "1 while a cut has been failing for a minute or more. Appends go on, but a takeover takes longer and no space is freed; wpd status says why.",
		func() bool { return s.chains.CutErr() != nil })
	m.Flag("failed", "1 once this node writes nothing any more, and must be started again.", func() bool { return s.Err() != nil })
	return m.Register(r)
}

// answered records the outcome of an append.
func (m *metrics) answered(begin time.Time, err error) {
	now := time.Now()
	reason := reasonOf(err)
	switch reason {
	case "":
		m.ackSeconds.Observe(now.Sub(begin).Seconds())
		m.recent.record(now.Sub(m.start), now.Sub(begin))
	default:
		m.refused.WithLabelValues(reason).Inc()
	}
	switch reason {
	case reasonUnavailable, reasonMoved, reasonUncertain: // not a final answer, so no progress
	default:
		m.progress.Store(int64(now.Sub(m.start)))
	}
	m.waiting.Add(-1)
}

// stalled returns how long appends have been waiting without any of them getting a final answer.
func (m *metrics) stalled() time.Duration {
	if m.waiting.Load() <= 0 {
		return 0
	}
	return time.Since(m.start) - time.Duration(m.progress.Load())
}
