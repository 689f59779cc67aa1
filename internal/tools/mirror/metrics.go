package mirror

import "github.com/prometheus/client_golang/prometheus"

var (
	stateDesc = prometheus.NewDesc("wpd_mirror_topic_state",
		"1 for the state of a topic: starting, copying, caught_up, retrying, standby, stopped or promoted.", []string{"topic", "state"}, nil)
	lagDesc = prometheus.NewDesc("wpd_mirror_lag_records",
		"Offsets that the copy lacks, as of the source's last answers.", []string{"topic"}, nil)
	lagSecondsDesc = prometheus.NewDesc("wpd_mirror_lag_seconds",
		"How long ago the source had no more than the copy has now. It also grows while the source does not answer.", []string{"topic"}, nil)
	recordsDesc = prometheus.NewDesc("wpd_mirror_records_total",
		"Records that this process has copied.", []string{"topic"}, nil)
	bytesDesc = prometheus.NewDesc("wpd_mirror_bytes_total",
		"Bytes that this process has copied, as the source has sent them.", []string{"topic"}, nil)
	groupsDesc = prometheus.NewDesc("wpd_mirror_groups",
		"Groups in the last round of copying offsets, by outcome: copied, kept (they have run in wpd) or failed.", []string{"outcome"}, nil)
	groupsTimeDesc = prometheus.NewDesc("wpd_mirror_groups_timestamp_seconds",
		"When the last complete round of copying the groups' offsets began; 0 before the first.", nil, nil)
)

// Describe implements prometheus.Collector.
func (m *Mirror) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{stateDesc, lagDesc, lagSecondsDesc, recordsDesc, bytesDesc, groupsDesc, groupsTimeDesc} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (m *Mirror) Collect(to chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	s := m.Status()
	for _, t := range s.Topics {
		gauge(stateDesc, 1, t.Name, string(t.State))
		gauge(lagDesc, float64(t.Lag), t.Name)
		gauge(lagSecondsDesc, t.LagSeconds, t.Name)
		to <- prometheus.MustNewConstMetric(recordsDesc, prometheus.CounterValue, float64(t.Records), t.Name)
		to <- prometheus.MustNewConstMetric(bytesDesc, prometheus.CounterValue, float64(t.Bytes), t.Name)
	}
	gauge(groupsDesc, float64(len(s.Groups.Copied)), "copied")
	gauge(groupsDesc, float64(countGroups(s.Groups.Kept)), "kept")
	gauge(groupsDesc, float64(countGroups(s.Groups.Failed)), "failed")
	gauge(groupsTimeDesc, float64(max(s.Groups.Time.Unix(), 0)))
}

func countGroups(left []LeftOut) int {
	names := make(map[string]bool)
	for _, l := range left {
		names[l.Group] = true
	}
	return len(names)
}
