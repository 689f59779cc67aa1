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
	s.ProblemsTotal = uint64(len(p.known)) + max(p.more, p.moreBefore)
	s.Skipped = max(p.skipped, p.skippedBefore)
	return s
}

// BytesRead returns the bytes that all passes have read so far.
func (x *Scrubber) BytesRead() uint64 { return x.bytes.Load() }

// ProblemGauge returns the metric that names each object with a known problem.
func (x *Scrubber) ProblemGauge() prometheus.Collector { return x.progress.gauge }
