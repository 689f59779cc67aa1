//go:build unix

package reindex_test

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
)

// BenchmarkRebuild rebuilds a chain that has lost all its indexes, while its fragments are not collected yet.
// The heap includes the new objects, which are kept in memory.
func BenchmarkRebuild(b *testing.B) {
	for _, fragments := range []int{2_000, 20_000} {
		_, m := compactedChain(b, fragments)
		for _, lost := range []string{"indexes", "indexes and packs"} {
			for _, key := range append(m.mem.Keys("index/"), m.mem.Keys("packs/")...) {
				if lost != "indexes" || strings.Contains(key, "index") {
					m.mem.Lose(key)
				}
			}
			b.Run(fmt.Sprintf("%s/fragments=%d", lost, fragments), func(b *testing.B) {
				rebuild := func() {
					result, _, err := reindex.Run(b.Context(), overlay.New(bucketOf(m.mem), overlay.Options{}), m.request(2))
					require.NoError(b, err)
					require.True(b, result.Changed)
				}
				start := cpuTime(b)
				for b.Loop() {
					rebuild()
				}
				b.ReportMetric(float64((cpuTime(b)-start).Milliseconds())/float64(b.N), "cpu-ms/op")
				b.ReportMetric(float64(peakHeap(rebuild))/(1<<20), "peak-MiB")
			})
		}
	}
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// peakHeap returns by how much the live heap grows during f.
func peakHeap(f func()) uint64 {
	defer debug.SetGCPercent(debug.SetGCPercent(10))
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	live := func() uint64 {
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC()
	before := live()
	peak, done := before, make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
				peak = max(peak, live())
			}
		}
	})
	f()
	close(done)
	sampling.Wait()
	return peak - before
}
