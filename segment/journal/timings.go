package journal

import (
	"slices"
	"time"
)

const (
	// TimingsMax is how many samples Timings keep.
	TimingsMax = 9
	// sampleEvery spreads a Sender's samples over several seconds, so that a short stall changes few of them.
	sampleEvery = 500 * time.Millisecond
)

// Sample is the duration of one operation.
type Sample struct {
	Began time.Time
	Took  time.Duration
}

// Timings are the latest samples of an operation, the oldest first. Their elements never change.
type Timings []Sample

// With returns the timings with an operation that has just ended.
func (t Timings) With(began time.Time) Timings {
	kept := t[max(len(t)+1-TimingsMax, 0):]
	return append(slices.Clip(kept), Sample{Began: began, Took: time.Since(began)})
}

// Newest returns the last sample; zero if there is none.
func (t Timings) Newest() Sample {
	if len(t) == 0 {
		return Sample{}
	}
	return t[len(t)-1]
}

// Median returns 0 without samples.
func (t Timings) Median() time.Duration {
	if len(t) == 0 {
		return 0
	}
	took := make([]time.Duration, len(t))
	for i, s := range t {
		took[i] = s.Took
	}
	slices.Sort(took)
	return took[len(took)/2]
}

// CountAbove returns how many samples took longer than limit.
func (t Timings) CountAbove(limit time.Duration) (n int) {
	for _, s := range t {
		if s.Took > limit {
			n++
		}
	}
	return n
}

// sampler times one record at a time.
type sampler struct {
	timings Timings
	record  uint64 // that is being timed; 0: none
	began   time.Time
}

// begin starts to time a record, if a sample is due.
func (s *sampler) begin(record uint64, now time.Time) {
	if s.record == 0 && now.Sub(s.began) >= sampleEvery {
		s.record = record
		s.began = now
	}
}

// reached reports that the operation has ended for all records up to one.
func (s *sampler) reached(record uint64) {
	if s.record != 0 && record >= s.record {
		s.timings = s.timings.With(s.began)
		s.record = 0
	}
}
