package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestMetricsPageIsCurrent(t *testing.T) {
	want, err := generate("../../..")
	require.NoError(t, err)
	have, err := os.ReadFile(filepath.Join("../../..", pagePath))
	require.NoError(t, err)
	require.Equal(t, want, string(have), "%s is not current: run go generate ./cmd/wpd", pagePath)
}

func metricsOf(source string) ([]metric, error) {
	const head = "package p\nimport \"github.com/prometheus/client_golang/prometheus\"\n"
	return findMetrics(fstest.MapFS{
		"p/metrics.go":      {Data: []byte(head + source)},
		"p/limits.go":       {Data: []byte("package p\nconst prefix, seriesMax = \"wpd_a_\", 100")},
		"p/metrics_test.go": {Data: []byte(head + `var _ = prometheus.NewDesc("wpd_of_a_test", "Test.", nil, nil)`)},
	})
}

func TestFormsOfDefinitions(t *testing.T) {
	found, err := metricsOf(`
var lag = prometheus.NewDesc(prefix+"lag", fmt.Sprintf("Of %d.", seriesMax), []string{"topic"}, prometheus.Labels{"source": source})
var sent = desc("sent_total", "Sent.", "topic", "partition")

func desc(name, help string, labels ...string) *prometheus.Desc { return prometheus.NewDesc(prefix+name, help, labels, nil) }

func register(r prometheus.Registerer) {
	byResult := []string{"result"}
	promauto.With(r).NewCounterVec(prometheus.CounterOpts{Namespace: "wpd", Subsystem: "b", Name: "calls", Help: "Calls."}, byResult)
	set := telemetry.Metrics{Prefix: "wpd_c_"}
	set.HistogramVec("seconds", "Time.", buckets, "op")
	flag := func(name, help string) { set.Flag(name, help, isSet) }
	flag("on", "On.")
	flag("up", "Up.")
}`)
	require.NoError(t, err)
	require.Equal(t, []metric{
		{"wpd_a_lag", "gauge", "Of 100.", []string{"source", "topic"}},
		{"wpd_a_sent_total", "counter", "Sent.", []string{"partition", "topic"}},
		{"wpd_b_calls", "counter", "Calls.", []string{"result"}},
		{"wpd_c_on", "gauge", "On.", nil},
		{"wpd_c_seconds", "histogram", "Time.", []string{"op"}},
		{"wpd_c_up", "gauge", "Up.", nil},
	}, found)
}

func TestNoMetricIsLeftOutInSilence(t *testing.T) {
	for source, want := range map[string]string{
		`func f() { for _, prefix := range all { prometheus.NewDesc(prefix, "Help.", nil, nil) } }`: "p/metrics.go:3:41: the value of prefix is not known",
		`var _ = prometheus.NewGauge(options)`:                                                      "the options are not a literal",
		`var _ = prometheus.NewGauge(prometheus.GaugeOpts{Name: "wpd_a"})`:                          "the name or the help is missing",
		`var _ = prometheus.NewDesc("wpd_a", "Help.", labelsOf(kind), nil)`:                         "the value of labelsOf(kind) is not known",
		`var _ = set.Gauge("size", "Help.")`:                                                        "needs one Prefix",
		`var _, _ = set.Gauge("wpd_a", "One."), set.Gauge("wpd_a", "Other.")`:                       "wpd_a has another definition",
		`var _ = prometheus.MustNewConstHistogram(desc, count, sum, buckets)`:                       "must be a counter or a gauge",
	} {
		_, err := metricsOf(source)
		require.ErrorContains(t, err, want, source)
	}
	_, err := render([]metric{{name: "wpd_new_things"}})
	require.ErrorContains(t, err, "wpd_new_things belongs to no section")
}
