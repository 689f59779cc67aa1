package scrub

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/wal/offline"
)

// Finding is a problem and the time when this process first found it.
type Finding struct {
	offline.Problem
	Since time.Time
}

// Status is the progress and the findings of a Scrubber. Package wal publishes it
// as wal.Scrub, which documents the fields.
type Status struct {
	Passes                    uint64
	Began, Ended              time.Time
	Objects, ObjectsOf, Bytes uint64
	Skipped                   uint64
	Problems                  []Finding
	ProblemsTotal             uint64
}

// Status returns a copy of the current status.
func (x *Scrubber) Status() Status {
	x.dropEnded()
	p := x.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.now
	for _, k := range p.known {
		s.Problems = append(s.Problems, k.Finding)
	}
	slices.SortFunc(s.Problems, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Object, b.Object), cmp.Compare(a.Log, b.Log), cmp.Compare(a.From, b.From))
	})
	var more, moreBefore uint64
	for _, o := range p.more {
		more += o.now
		moreBefore += o.before
	}
	s.ProblemsTotal = uint64(len(p.known)) + max(more, moreBefore)
	s.Skipped = max(p.skipped, p.skippedBefore)
	return s
}

// BytesRead returns the bytes that all passes have read so far.
func (x *Scrubber) BytesRead() uint64 { return x.bytes.Load() }

// ProblemGauge returns the metric that names each object with a known problem.
func (x *Scrubber) ProblemGauge() prometheus.Collector { return problemGauge{x} }

// problemGauge has one series per object, and never more than problemsMax.
type problemGauge struct{ x *Scrubber }

func newProblemVec() *prometheus.GaugeVec {
	return prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "wpd_wal_scrub_problem",
		Help: "1 for each object that is damaged, missing or foreign; at most 100 of them. Alert on any: wpd verify gives details, wpd inspect shows what is left of it.",
	}, []string{"object", "kind"})
}

// Describe implements prometheus.Collector.
func (problemGauge) Describe(descs chan<- *prometheus.Desc) { newProblemVec().Describe(descs) }

// Collect implements prometheus.Collector.
func (g problemGauge) Collect(metrics chan<- prometheus.Metric) {
	vec := newProblemVec()
	for _, p := range g.x.Status().Problems {
		vec.WithLabelValues(p.Object, string(p.Kind)).Set(1)
	}
	vec.Collect(metrics)
}
