// Package limits exports how close a node is to each hard limit, so that one alert covers them all.
// docs/operations/monitor.md lists the limits, and says what to do about each.
package limits

import "github.com/prometheus/client_golang/prometheus"

const (
	metric = "wpd_limit_used_ratio"
	help   = "How much of a hard limit is used, by its fullest instance at this node, from 0 to 1. At 1, what would add to it is refused."
)

// Gauge returns one series of wpd_limit_used_ratio, which a component registers with its other metrics.
// used returns the use of the limit's fullest instance at this node, from 0 to 1. Every scrape calls
// it, so it must be cheap and must not wait for I/O.
func Gauge(name string, used func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: metric, Help: help, ConstLabels: prometheus.Labels{"limit": name}}, used)
}

// Desc describes that series for a collector that finds the use together with its other metrics.
func Desc(name string) *prometheus.Desc {
	return prometheus.NewDesc(metric, help, nil, prometheus.Labels{"limit": name})
}
