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

// Status is the progress and the findings of a Scrubber.
type Status struct {
	Off    bool   // nothing is scrubbed
	Passes uint64 // completed since the node was opened
	// Began is the start of the current or last pass, and Ended the end of the last completed one. Zero means none.
	Began, Ended time.Time
	// Objects counts the objects that the pass has checked, ObjectsOf estimates their total, and Bytes is what it has read.
	Objects, ObjectsOf, Bytes uint64
	// Skipped counts the objects and listings that the store failed to return in this pass or the previous one. They do not
	// count as damage.
	Skipped uint64
	// Problems lists at most 100 known problems, sorted by object, log and LSN. ProblemsTotal counts all.
	Problems      []Finding
	ProblemsTotal uint64
}

// PassDuration returns how long a pass takes: an estimate from the progress that the one under way has made by now, or else
// the duration of the last. It is 0 while a pass has no progress to go by, and before the first.
func (s Status) PassDuration(now time.Time) time.Duration {
	if !s.Began.After(s.Ended) {
		return s.Ended.Sub(s.Began)
	}
	if s.Objects == 0 {
		return 0
	}
	const longest = 100 * 365 * 24 * time.Hour // so that the product cannot overflow
	done := min(float64(s.Objects)/float64(s.ObjectsOf), 1)
	return time.Duration(min(float64(now.Sub(s.Began))/done, float64(longest)))
}

// Status returns a copy of the current status.
func (x *Scrubber) Status() Status {
	x.dropEnded()
	p := x.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.now
	s.Off = x.cfg.BytesPerSec < 0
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
