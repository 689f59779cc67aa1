package nodestats

import (
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

const (
	// SampleEvery is how often History.Add should be called: the acknowledgement times of a
	// sample cover that long.
	SampleEvery = time.Second
	// HistoryStep is the length of an Activity. All nodes use the same intervals, so they can be added.
	HistoryStep = 5 * time.Second
	// HistorySpan is how long an Activity is kept.
	HistorySpan = time.Hour
)

// History keeps what a node did in the last hour. Safe for concurrent use.
type History struct {
	mu   sync.Mutex
	last *adminv1.Stats
	open *adminv1.Activity   // the interval that the last sample is in
	done []*adminv1.Activity // never changed once they are here
}

// Add counts what the node did since the sample before.
func (h *History) Add(s *adminv1.Stats) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from, step := h.last, HistoryStep.Microseconds()
	if h.last = s; from == nil {
		return
	}
	if end := (s.GetNowMicros()/step + 1) * step; end != h.open.GetEndMicros() {
		if h.open != nil {
			h.done = append(h.done, h.open)
		}
		h.open = &adminv1.Activity{EndMicros: end}
		for len(h.done) > 0 && h.done[0].GetEndMicros() < end-HistorySpan.Microseconds() {
			h.done = h.done[1:]
		}
		for len(h.done) > 0 && h.done[len(h.done)-1].GetEndMicros() >= end { // the clock was set back
			h.done = h.done[:len(h.done)-1]
		}
	}
	a, count := h.open, func(counter func(*adminv1.Stats) uint64) uint64 { return uint64(rose(from, s, counter)) }
	a.AppendedEntries += count((*adminv1.Stats).GetAppendedEntries)
	a.AppendedBytes += count((*adminv1.Stats).GetAppendedBytes)
	a.ReadBytes += count((*adminv1.Stats).GetReadBytes)
	a.Requests += count(Requests)
	a.Creates += count(CreateRequests)
	a.AckP50Micros, a.AckP99Micros = max(a.AckP50Micros, s.GetAckP50Micros()), max(a.AckP99Micros, s.GetAckP99Micros())
}

// Intervals returns those that are over, the oldest first. They are shared and must not be changed.
func (h *History) Intervals() []*adminv1.Activity {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.done)
}

// Requests is the counter of all requests to the bucket.
func Requests(s *adminv1.Stats) uint64 {
	r := s.GetRequests()
	return r.GetCreate() + r.GetRead() + r.GetList() + r.GetDelete()
}

// CreateRequests is the counter of the requests that create an object.
func CreateRequests(s *adminv1.Stats) uint64 { return s.GetRequests().GetCreate() }
