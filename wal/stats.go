package wal

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/wpd-io/wpd/fragment"
)

// Stats holds counters since Open, and current values.
type Stats struct {
	AppendedBatches, AppendedEntries, AppendedBytes uint64 // acknowledged
	ReadBatches, ReadBytes                          uint64
	Creates, CreatedBytes                           uint64 // objects of chains
	CacheHits, CacheMisses                          uint64
	CacheBytes                                      int64
	InFlightBytes                                   int64 // accepted, not answered yet
	// Latencies of the batches that were acknowledged within the last second; 0 if there were none.
	AckP50, AckP99, AckMax time.Duration
	// CutFailure says why a cut keeps failing; empty if none does.
	CutFailure string
}

// Stats returns the numbers that the metrics export, too.
func (s *Service) Stats() Stats {
	m := s.metrics
	x := Stats{
		AppendedBatches: m.batches.Load(), AppendedEntries: m.entries.Load(), AppendedBytes: m.bytes.Load(),
		ReadBatches: s.reads.Batches.Load(), ReadBytes: s.reads.Bytes.Load(),
		Creates: s.segments.Creates(), CreatedBytes: s.segments.CreatedBytes(),
		InFlightBytes: max(m.inFlight.Load(), 0),
	}
	x.CacheHits, x.CacheMisses, x.CacheBytes = s.cache.Stats()
	x.AckP50, x.AckP99, x.AckMax = m.recent.quantiles(time.Since(m.start))
	if err := s.chains.CutErr(); err != nil {
		x.CutFailure = err.Error()
	}
	return x
}

// Epoch is that of the chain that this node writes for all logs that have none
// of their own; 0 while there is none.
func (s *Service) Epoch() fragment.Epoch {
	if c := s.chains.Shared(); c != nil {
		return c.Epoch
	}
	return 0
}

// recentTimes holds the latencies of the last second, in a ring of eight histograms. Reading does not reset it, so watchers
// do not affect each other.
type recentTimes struct {
	mu    sync.Mutex
	slots [recentSlots]recentSlot
}

type recentSlot struct {
	turn int64 // which eighth of a second it covers, counted from the start
	h    *hdrhistogram.Histogram
}

const (
	recentSlots = 8
	recentStep  = time.Second / recentSlots
	// recentMax is the largest latency that is recorded. Larger ones are clamped to it.
	recentMax = 10 * time.Minute
)

// newRecentHistogram counts microseconds, to 1 %, in 24 KiB.
func newRecentHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, recentMax.Microseconds(), 2)
}

// record adds a latency. now is the time since the ring was created.
func (r *recentTimes) record(now, took time.Duration) {
	turn := int64(now / recentStep)
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := &r.slots[turn%recentSlots]
	switch {
	case slot.h == nil:
		slot.h = newRecentHistogram()
	case slot.turn > turn:
		return // too late: the slot has been reused
	case slot.turn < turn:
		slot.h.Reset()
	}
	slot.turn = turn
	_ = slot.h.RecordValue(max(min(took, recentMax).Microseconds(), 1)) // never out of range
}

func (r *recentTimes) quantiles(now time.Duration) (p50, p99, highest time.Duration) {
	turn := int64(now / recentStep)
	var all *hdrhistogram.Histogram // allocated lazily, because an idle node is asked every second too
	r.mu.Lock()
	for _, slot := range r.slots {
		if slot.h != nil && slot.turn > turn-recentSlots {
			if all == nil {
				all = newRecentHistogram()
			}
			all.Merge(slot.h)
		}
	}
	r.mu.Unlock()
	if all == nil {
		return 0, 0, 0
	}
	micros := func(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
	return micros(all.ValueAtQuantile(50)), micros(all.ValueAtQuantile(99)), micros(all.Max())
}
