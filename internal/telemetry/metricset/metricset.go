// Package metricset makes a component's Prometheus metrics, and registers them together.
package metricset

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// Set holds the metrics that it has made. It is not safe for concurrent use.
type Set struct {
	Prefix string // of each name
	// Shared, if not nil, gets each metric at once and for good. If it has one of that name
	// already, as after a node was opened again, that one is used.
	Shared prometheus.Registerer
	All    []prometheus.Collector

	registerer prometheus.Registerer
	registered int
}

func add[C prometheus.Collector](s *Set, c C) C {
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

func (s *Set) Counter(name, help string) prometheus.Counter {
	return add(s, prometheus.NewCounter(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}))
}

func (s *Set) CounterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return add(s, prometheus.NewCounterVec(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}, labels))
}

func (s *Set) CounterFunc(name, help string, value func() uint64) {
	add(s, prometheus.NewCounterFunc(prometheus.CounterOpts{Name: s.Prefix + name, Help: help}, func() float64 { return float64(value()) }))
}

func (s *Set) Gauge(name, help string) prometheus.Gauge {
	return add(s, prometheus.NewGauge(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}))
}

func (s *Set) GaugeVec(name, help string, labels ...string) *prometheus.GaugeVec {
	return add(s, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}, labels))
}

func (s *Set) GaugeFunc(name, help string, value func() float64) {
	add(s, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: s.Prefix + name, Help: help}, value))
}

// Flag makes a gauge that is 1 while value is true, and otherwise 0.
func (s *Set) Flag(name, help string, value func() bool) {
	s.GaugeFunc(name, help, func() float64 {
		if value() {
			return 1
		}
		return 0
	})
}

func (s *Set) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return add(s, prometheus.NewHistogram(prometheus.HistogramOpts{Name: s.Prefix + name, Help: help, Buckets: buckets}))
}

func (s *Set) HistogramVec(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return add(s, prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: s.Prefix + name, Help: help, Buckets: buckets}, labels))
}

// Register exports all metrics until Unregister, or none if it fails. r may be nil.
func (s *Set) Register(r prometheus.Registerer) error {
	for s.registerer = r; r != nil && s.registered < len(s.All); s.registered++ {
		if err := r.Register(s.All[s.registered]); err != nil {
			s.Unregister()
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

// Unregister undoes Register.
func (s *Set) Unregister() {
	for ; s.registered > 0; s.registered-- {
		s.registerer.Unregister(s.All[s.registered-1])
	}
}
