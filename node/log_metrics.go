package node

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal"
)

// LogMetricsMax bounds Config.LogMetrics.
const LogMetricsMax = 10_000

// rankHalfLife is how fast past appends lose their weight in the ranking. It is much longer than a
// scrape interval, so that bursts do not make series come and go.
const rankHalfLife = 10 * time.Minute

var (
	tailDesc = prometheus.NewDesc("wpd_log_tail_lsn",
		"LSN that follows the log's last acknowledged entry. With TLS or tokens, log is @ and the log's id.", []string{"log"}, nil)
	entriesDesc = prometheus.NewDesc("wpd_log_appended_entries_total", "Entries that this node has accepted for the log.", []string{"log"}, nil)
	bytesDesc   = prometheus.NewDesc("wpd_log_appended_bytes_total", "Bytes of the batches that this node has accepted for the log, as they are stored.", []string{"log"}, nil)
	omittedDesc = prometheus.NewDesc("wpd_log_omitted", "Logs that this node writes and that have no series, because of the limit log_metrics.", nil, nil)
)

// logCollector is the prometheus.Collector for single logs: for the busiest of those that the node writes. It makes the
// series at each scrape, so a log that was deleted or has moved leaves none behind.
type logCollector struct {
	// logs yields the logs that the node writes. No two may have the same name.
	logs iter.Seq[wal.Owned]
	// limit is how many logs get series.
	limit int
	// hideNames labels a log with its id.
	hideNames bool

	mu      sync.Mutex
	scraped time.Time
	ranked  map[fragment.LogID]rankedLog // as of then
}

type rankedLog struct {
	wal.Owned
	weight float64 // bytes appended, halved every rankHalfLife
}

// Describe implements prometheus.Collector.
func (c *logCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{tailDesc, entriesDesc, bytesDesc, omittedDesc} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *logCollector) Collect(out chan<- prometheus.Metric) {
	logs := c.rank()
	shown := min(len(logs), c.limit)
	for _, l := range logs[:shown] {
		label := l.Name
		if c.hideNames {
			label = fmt.Sprintf("@%d", uint64(l.Log))
		}
		out <- prometheus.MustNewConstMetric(tailDesc, prometheus.GaugeValue, float64(l.Tail), label)
		out <- prometheus.MustNewConstMetric(entriesDesc, prometheus.CounterValue, float64(l.Entries), label)
		out <- prometheus.MustNewConstMetric(bytesDesc, prometheus.CounterValue, float64(l.Bytes), label)
	}
	out <- prometheus.MustNewConstMetric(omittedDesc, prometheus.GaugeValue, float64(len(logs)-shown))
}

// rank returns the logs, the busiest first.
func (c *logCollector) rank() (logs []rankedLog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, before := time.Now(), c.ranked
	decay := math.Exp2(-float64(now.Sub(c.scraped)) / float64(rankHalfLife))
	c.scraped, c.ranked = now, make(map[fragment.LogID]rankedLog, len(before))
	for l := range c.logs {
		old := before[l.Log]
		r := rankedLog{l, old.weight*decay + float64(l.Bytes-min(old.Bytes, l.Bytes))}
		c.ranked[l.Log], logs = r, append(logs, r)
	}
	slices.SortFunc(logs, func(a, b rankedLog) int { return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.Log, b.Log)) })
	return logs
}

func (c *Config) validateLogMetrics() error {
	if c.LogMetrics < 0 || c.LogMetrics > LogMetricsMax {
		return fmt.Errorf("LogMetrics is %d, want 0 to %d", c.LogMetrics, LogMetricsMax)
	}
	return nil
}

// hidesLogNames says whether metrics must name logs by id: the permission metrics reveals no names.
func (c *Config) hidesLogNames() bool { return c.TLS.on() || c.Auth.RootTokenFile != "" }

func (n *Node) registerLogMetrics() error {
	if n.cfg.LogMetrics == 0 {
		return nil
	}
	return n.register(&logCollector{logs: n.usersLogs, limit: n.cfg.LogMetrics, hideNames: n.cfg.hidesLogNames()})
}

// usersLogs yields the logs that this node writes, but no internal ones. The service may still hold
// a deleted log beside a new one of its name, so one view of the metadata decides which exist.
func (n *Node) usersLogs(yield func(wal.Owned) bool) {
	logs := slices.Collect(n.logs.Owned())
	n.member.View(func(s *fsm.State) {
		logs = slices.DeleteFunc(logs, func(l wal.Owned) bool {
			_, exists := s.Log(l.Log)
			return !exists || fsm.Internal(l.Name)
		})
	})
	slices.Values(logs)(yield)
}
