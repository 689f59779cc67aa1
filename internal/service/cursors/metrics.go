package cursors

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// seriesMax bounds the cursors whose lag a node exports.
	seriesMax = 100
	// scrapePatience bounds a scrape's wait for shards and tails.
	scrapePatience = 3 * time.Second
)

var (
	countDesc = prometheus.NewDesc("wpd_cursor_kept", "Cursors that this node keeps. Their sum over all nodes is the cluster's.", nil, nil)
	lagDesc   = prometheus.NewDesc("wpd_cursor_lag_entries",
		fmt.Sprintf("LSNs from a cursor to its log's tail, for the %d cursors of this node that lag the most. "+
			"They include transaction markers, and entries that were aborted, cleaned or skipped by an import. Where tokens are required, log is @ and the log's id.", seriesMax),
		[]string{"log", "cursor"}, nil)
	errorsDesc = prometheus.NewDesc("wpd_cursor_scrape_errors", "Shards and logs that did not answer for this scrape, so that their cursors have no lag in it.", nil, nil)

	logLimitDesc   = limits.Desc("log_cursors")
	shardLimitDesc = limits.Desc("shard_cursors")
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	out <- countDesc
	out <- lagDesc
	out <- errorsDesc
	out <- logLimitDesc
	out <- shardLimitDesc
}

type lag struct {
	key
	entries uint64
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(s.shards.Context(), scrapePatience)
	defer cancel()
	failed, count := 0, 0
	byLog := map[fragment.LogID][]record{}
	for _, sh := range s.shards.Choose(false) {
		some, err := shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (map[fragment.LogID][]record, error) {
			some := map[fragment.LogID][]record{}
			for log, names := range t.logs {
				if !s.shards.Deleted(log) {
					some[log] = slices.Collect(maps.Values(names))
				}
			}
			return some, nil
		})
		if maps.Copy(byLog, some); err != nil {
			failed++
		}
	}
	collectLimits(out, byLog)
	tails, silent := s.shards.Tails(ctx, maps.Keys(byLog), api.Level{})
	failed += silent
	var lags []lag
	for log, records := range byLog {
		count += len(records)
		if tail, ok := tails[log]; ok {
			for _, r := range records {
				lags = append(lags, lag{r.key, uint64(tail - min(tail, r.next))})
			}
		}
	}
	slices.SortFunc(lags, func(a, b lag) int {
		return cmp.Or(cmp.Compare(b.entries, a.entries), cmp.Compare(a.log, b.log), cmp.Compare(a.name, b.name))
	})
	for _, l := range lags[:min(len(lags), seriesMax)] {
		out <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, float64(l.entries), s.label(l.log), l.name)
	}
	out <- prometheus.MustNewConstMetric(countDesc, prometheus.GaugeValue, float64(count))
	out <- prometheus.MustNewConstMetric(errorsDesc, prometheus.GaugeValue, float64(failed))
}

func collectLimits(out chan<- prometheus.Metric, byLog map[fragment.LogID][]record) {
	fullestLog := 0
	var byShard [shardlog.Count]int
	for log, records := range byLog {
		fullestLog = max(fullestLog, len(records))
		byShard[ShardOf(log)] += len(records)
	}
	out <- prometheus.MustNewConstMetric(logLimitDesc, prometheus.GaugeValue, float64(fullestLog)/perLogMax)
	out <- prometheus.MustNewConstMetric(shardLimitDesc, prometheus.GaugeValue, float64(slices.Max(byShard[:]))/perShardMax)
}

func (s *Service) label(log fragment.LogID) string {
	label := fmt.Sprintf("@%d", uint64(log))
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.Log(log); ok && !s.cfg.HideNames {
			label = l.Name
		}
	})
	return label
}
