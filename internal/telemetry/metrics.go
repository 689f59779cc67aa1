// Package telemetry has what components report about themselves with: Prometheus metrics, a limit on repeated log messages,
// and the processor time and memory of the process.
package telemetry

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics makes a component's Prometheus metrics, and registers them together. It is not safe for concurrent use.
type Metrics struct {
	Prefix string // of each name
	// Shared, if not nil, gets each metric at once and for good. If it has one of that name
	// already, as after a node was opened again, that one is used.
	Shared prometheus.Registerer
	All    []prometheus.Collector

	registerer prometheus.Registerer
	registered int
}

func add[C prometheus.Collector](s *Metrics, c C) C {
	if s.Shared == nil {
		s.All = append(s.All, c)
	} else if err := s.Shared.Register(c); err != nil {
		have, _ := errors.AsType[prometheus.AlreadyRegisteredError](err)
		if have, ok := have.ExistingCollector.(C); ok {
			return have
		}
		panic(err) // two metrics of one name and different shape: a bug
	}
	return c
}

func (s *Metrics) Counter(name, help string) prometheus.Counter {
	return add(s, prometheus.NewCounter(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}))
}

func (s *Metrics) CounterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return add(s, prometheus.NewCounterVec(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}, labels))
}

func (s *Metrics) CounterFunc(name, help string, value func() uint64) {
	add(s, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}, func() float64 { return float64(value()) }))
}

func (s *Metrics) Gauge(name, help string) prometheus.Gauge {
	return add(s, prometheus.NewGauge(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}))
}

func (s *Metrics) GaugeVec(name, help string, labels ...string) *prometheus.GaugeVec {
	return add(s, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}, labels))
}

func (s *Metrics) GaugeFunc(name, help string, value func() float64) {
	add(s, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}, value))
}

// Flag makes a gauge that is 1 while value is true, and otherwise 0.
func (s *Metrics) Flag(name, help string, value func() bool) {
	s.GaugeFunc(name, help, func() float64 {
		if value() {
			return 1
		}
		return 0
	})
}

func (s *Metrics) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return add(s, prometheus.NewHistogram(prometheus.HistogramOpts{Name: s.Prefix + name, Help: help, Buckets: buckets}))
}

func (s *Metrics) HistogramVec(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return add(s, prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: s.Prefix + name, Help: help, Buckets: buckets}, labels))
}

// Register exports all metrics until Unregister, or none if it fails. r may be nil.
func (s *Metrics) Register(r prometheus.Registerer) error {
	for s.registerer = r; r != nil && s.registered < len(s.All); s.registered++ {
		if err := r.Register(s.All[s.registered]); err != nil {
			s.Unregister()
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

// Unregister undoes Register.
func (s *Metrics) Unregister() {
	for ; s.registered > 0; s.registered-- {
		s.registerer.Unregister(s.All[s.registered-1])
	}
}
