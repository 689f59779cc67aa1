package cluster

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

const (
	// RateEvery is the time between two samples.
	RateEvery = 10 * time.Second
	// busiestLogsMax bounds the logs that Sample returns.
	busiestLogsMax = 32

	// A log is steady if, between its last samples, it never took less than 1/rateSpread of its most.
	rateSamples = 5
	rateSpread  = 4
	// busyRateMin is the rate, in bytes per second, below which a log counts as idle.
	busyRateMin = 1 << 10
)

// RateTracker finds the logs of a node that have steady traffic. The leader balances by them, because a move takes effect
// too late to help with a burst. The zero value is ready. Not safe for concurrent use.
type RateTracker struct {
	logs map[fragment.LogID][]uint64 // the oldest first
}

// Sample takes the byte counters of the logs that had appends lately, and forgets all others.
// It returns the busiest steady logs in descending order, and the sum of all steady logs.
func (t *RateTracker) Sample(counters iter.Seq2[fragment.LogID, uint64]) (busiest []LogRate, sum uint64) {
	next := make(map[fragment.LogID][]uint64)
	for log, bytes := range counters {
		seen := t.logs[log]
		if len(seen) > 0 && bytes < seen[len(seen)-1] {
			seen = nil // the log was elsewhere, and its counter began anew
		}
		if len(seen) == rateSamples {
			seen = slices.Delete(seen, 0, 1)
		}
		seen = append(seen, bytes)
		next[log] = seen
		if rate := steadyRate(seen); rate >= busyRateMin {
			busiest, sum = append(busiest, LogRate{log, rate}), sum+rate
		}
	}
	t.logs = next
	slices.SortFunc(busiest, func(a, b LogRate) int {
		return cmp.Or(cmp.Compare(b.BytesPerSec, a.BytesPerSec), cmp.Compare(a.Log, b.Log))
	})
	return busiest[:min(len(busiest), busiestLogsMax)], sum
}

// steadyRate returns the mean rate between the samples, or 0 if it is not steady.
func steadyRate(seen []uint64) uint64 {
	if len(seen) < rateSamples {
		return 0
	}
	var steps [rateSamples - 1]uint64
	for i := range steps {
		steps[i] = seen[i+1] - seen[i]
	}
	if slices.Min(steps[:]) < slices.Max(steps[:])/rateSpread {
		return 0
	}
	return (seen[rateSamples-1] - seen[0]) / uint64((rateSamples-1)*RateEvery/time.Second)
}
