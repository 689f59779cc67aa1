package txncoordinator

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
)

var (
	idsDesc    = prometheus.NewDesc("wpd_transaction_ids", "Transactional ids that this node coordinates.", nil, nil)
	openDesc   = prometheus.NewDesc("wpd_transaction_open", "Transactions that this node coordinates and that are open or lack markers.", nil, nil)
	usedDesc   = prometheus.NewDesc("wpd_transaction_shard_used_ratio", "How full the fullest shard of transactional ids of this node is.", nil, nil)
	oldestDesc = prometheus.NewDesc("wpd_transaction_oldest_open_seconds",
		"Age of the oldest transaction that holds readers back, among those that this node coordinates or has in its logs.", nil, nil)
	limitDesc = limits.Desc("transactional_ids")
)

func newEnded() *prometheus.CounterVec {
	ended := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "wpd_transaction_ended_total", Help: "Transactions that this node has decided, by outcome and by what ended them.",
	}, []string{"outcome", "by"})
	ended.WithLabelValues(outcomeLabel(true), causeNames[byClient])
	for _, by := range causeNames {
		ended.WithLabelValues(outcomeLabel(false), by)
	}
	return ended
}

func outcomeLabel(commit bool) string {
	if commit {
		return "commit"
	}
	return "abort"
}

// Describe implements prometheus.Collector.
func (s *Service) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{idsDesc, openDesc, usedDesc, oldestDesc, limitDesc} {
		out <- d
	}
	s.ended.Describe(out)
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(out chan<- prometheus.Metric) {
	var ids, unfinished, used, oldest, limit float64
	s.eachCoordinator(func(c *coordinator) {
		ids += float64(len(c.ids))
		used = max(used, float64(c.usedBytes)/idsBytesMax)
		limit = max(limit, c.usedRatio())
		for t := range c.active {
			if began := t.describe().BeganMicros; began != 0 {
				unfinished++
				oldest = max(oldest, since(fragment.Micros(began)).Seconds())
			}
		}
	})
	if logs := s.cfg.Router.Participant(); logs != nil && s.inUse() {
		for _, open := range logs.AllOpen(s.shards.Context()) {
			oldest = max(oldest, since(open[0].Time).Seconds())
		}
	}
	for d, value := range map[*prometheus.Desc]float64{idsDesc: ids, openDesc: unfinished, usedDesc: used, oldestDesc: oldest, limitDesc: limit} {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	s.ended.Collect(out)
}
