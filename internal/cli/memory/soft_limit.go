package memory

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// garbageMin is the least room for garbage that the limit leaves, unless its ceiling forbids that.
const garbageMin = Overhead / 4

// bounds are what Go's soft memory limit stays between, in bytes without the ballast.
type bounds struct{ floor, ceiling int64 }

// limit returns the limit for a process that has so many bytes in use.
//
// The floor covers what the settings bound. Metadata and producer tables have no such bound. Under a
// fixed limit they would use up the room for garbage, and Go would collect without a pause. So what
// does not fit below the floor counts twice, as it would without a limit.
//
// A collection takes time for the memory that has pointers, which is scanned bytes. So there is at least that much
// room for garbage, also below the floor.
func (b bounds) limit(inUse, scanned int64) int64 {
	excess := max(inUse+garbageMin-b.floor, 0)
	return min(max(b.floor+2*excess, inUse+scanned), b.ceiling)
}

// softLimit keeps Go's limit in step with the memory in use.
var softLimit struct {
	following sync.Once

	mu      sync.Mutex
	bounds  bounds
	ballast int64
	applied int64
	fixed   bool // by FixLimit
}

// FixLimit sets Go's limit for good. It is for a test that runs many commands and nodes in one process.
// Under the limit that suits one of them, Go would collect almost without a pause.
func FixLimit(bytes int64) {
	softLimit.mu.Lock()
	defer softLimit.mu.Unlock()
	softLimit.fixed = true
	debug.SetMemoryLimit(bytes)
}

// setBounds sets the limit at once, and again after each collection.
func setBounds(b bounds) {
	softLimit.mu.Lock()
	softLimit.bounds = b
	softLimit.ballast = int64(len(ballast))
	softLimit.applied = 0
	softLimit.mu.Unlock()
	adjustLimit()
	softLimit.following.Do(adjustAfterCollections)
}

// adjustAfterCollections needs no timer, so it neither wakes an idle node nor lags behind a busy one.
func adjustAfterCollections() {
	garbage := new(*byte) // with a pointer, it shares its allocation with nothing that lives on
	runtime.AddCleanup(garbage, func(struct{}) {
		adjustAfterCollections()
		adjustLimit()
	}, struct{}{})
}

func adjustLimit() {
	s := &softLimit
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fixed {
		return
	}
	limit := s.bounds.limit(bytesInUse()-s.ballast, bytesScanned()) + s.ballast // Go counts the ballast
	if limit != s.applied {                                                     // setting it stops the world
		debug.SetMemoryLimit(limit)
		s.applied = limit
	}
}

// bytesInUse returns what counts against Go's limit and is not garbage, as of the last collection.
func bytesInUse() (sum int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/mspan/inuse:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"},
	}
	metrics.Read(samples)
	for _, s := range samples {
		sum += int64(s.Value.Uint64())
	}
	return sum
}

// bytesScanned returns how much of the heap has pointers. Right after a collection, that is hardly any garbage.
func bytesScanned() int64 {
	sample := []metrics.Sample{{Name: "/gc/scan/heap:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}
