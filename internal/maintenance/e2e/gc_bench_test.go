package e2e

import (
	"fmt"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
)

// These benchmarks give the figures of docs/reference/benchmarks.md. Each builds its own state in a
// temporary directory, and is meant to run once: -benchtime 1x.

// 50,000 appends of 100 bytes to 20 logs, one at a time, so that each is a fragment.
func BenchmarkSmallAppends(b *testing.B) {
	const appends, size = 50_000, 100
	for b.Loop() {
		r := newRig(b, node.Config{})
		r.appendOneByOne(r.writers(20, wpd.LogConfig{}), appends, size)
		before, _ := r.disk()
		took := r.collect()
		objects, bytes := r.disk()
		r.restart()
		require.Equal(b, appends/20, r.read("log7"))
		b.ReportMetric(float64(before), "objects-before")
		b.ReportMetric(float64(objects), "objects")
		b.ReportMetric(float64(bytes)/(appends*size), "disk/payload")
		b.ReportMetric(float64(r.reads.Load()), "cold-GETs")
		b.ReportMetric(took.Seconds(), "gc-s")
	}
}

// 1,000 logs share every fragment, 1 GiB in all. One of them is read after a restart.
func BenchmarkOneLogOfMany(b *testing.B) {
	const rounds, size = 256, 4 << 10
	for b.Loop() {
		r := newRig(b, node.Config{})
		writers := r.writers(1000, wpd.LogConfig{})
		for range rounds {
			r.appendToAll(writers, 1, size)
		}
		r.collect()
		r.restart()
		require.Equal(b, rounds, r.read("log500"))
		b.ReportMetric(float64(r.readBytes.Load())/(rounds*size), "fetched/wanted")
		b.ReportMetric(float64(r.reads.Load()), "cold-GETs")
	}
}

// A steady load with one retention age. Only the background cycles run, and time is scaled:
// 250 ms stand for the 10 minutes of the default settings, so the retention is 8 hours.
func BenchmarkSteadyRetention(b *testing.B) {
	const tick, age = 250 * time.Millisecond, 12 * time.Second
	for _, load := range []struct {
		name                string
		logs, entries, size int
		every               time.Duration
	}{
		{"small fragments", 20, 1, 4 << 10, 10 * time.Millisecond},
		{"full fragments", 1, 128, 64 << 10, tick},
	} {
		b.Run(load.name, func(b *testing.B) {
			for b.Loop() {
				c := node.Config{GC: node.GCConfig{Interval: tick, CompactionDelay: 6 * tick}}
				c.Log.CutAge, c.Log.FlushInterval = tick, load.every/2
				r := newRig(b, c)
				writers := r.writers(load.logs, wpd.LogConfig{RetentionAge: age})
				var appended int
				var highest [3]float64 // of bucket ÷ retained, per retention period
				rounds := int(age / load.every)
				pace := time.NewTicker(load.every)
				for i := range len(highest) * rounds {
					<-pace.C
					r.appendToAll(writers, load.entries, load.size)
					appended += load.logs * load.entries * load.size
					if (i+1)%(rounds/12) == 0 {
						_, bytes := r.disk()
						highest[i/rounds] = max(highest[i/rounds], float64(bytes)/float64(r.entries()*load.size))
					}
				}
				pace.Stop()
				b.ReportMetric(float64(r.packBytes.Load())/float64(appended), "rewritten/appended")
				b.ReportMetric(highest[1], "bucket/retained-2nd-period")
				b.ReportMetric(highest[2], "bucket/retained-3rd-period")
			}
		})
	}
}

// The p99 of 500 single appends a second during a whole cycle over 80 MiB of shared fragments,
// and for as long after it. The figure is the median ratio of five rounds.
func BenchmarkAppendWhileCompacting(b *testing.B) {
	for b.Loop() {
		r := newRig(b, node.Config{})
		writers := r.writers(20, wpd.LogConfig{})
		p99 := func(busy func()) time.Duration {
			done := make(chan struct{})
			go func() { defer close(done); busy() }()
			var times []time.Duration
			for pace := time.Tick(2 * time.Millisecond); ; <-pace {
				began := time.Now()
				r.appendOneByOne(writers, 1, 1<<10)
				times = append(times, time.Since(began))
				select {
				case <-done:
					slices.Sort(times)
					return times[len(times)*99/100]
				default:
				}
			}
		}
		var ratios []float64
		for range 5 {
			for range 1000 {
				r.appendToAll(writers, 1, 4<<10)
			}
			var took time.Duration
			with := p99(func() { took = r.collect() })
			without := p99(func() { time.Sleep(took) })
			ratios = append(ratios, float64(with)/float64(without))
			b.Logf("p99 %s while compacting for %s, %s without", with, took, without)
		}
		slices.Sort(ratios)
		b.ReportMetric(ratios[len(ratios)/2], "p99-ratio")
	}
}

// The time and the peak memory of verify and of a whole cycle without rate limits, for
// 200,000 fragments ÷ for 20,000.
func BenchmarkTenTimesTheFragments(b *testing.B) {
	for b.Loop() {
		var verify, cycle [2]runCost
		for i, fragments := range []int{20_000, 200_000} {
			r := newRig(b, node.Config{GC: node.GCConfig{CompactionBytesPerSec: -1, DeletesPerSec: -1}})
			r.appendOneByOne(r.writers(20, wpd.LogConfig{}), fragments, 100)
			r.restart()
			verify[i] = measure(func() {
				report, err := offline.Verify(b.Context(), r.cfg.Store, offline.VerifyOptions{})
				require.NoError(b, err)
				require.Empty(b, report.Problems)
			})
			cycle[i] = measure(func() { r.collect() })
			b.Logf("%d fragments: verify %v, cycle %v", fragments, verify[i], cycle[i])
			require.NoError(b, r.node.Close())
		}
		for name, c := range map[string][2]runCost{"verify": verify, "cycle": cycle} {
			b.ReportMetric(float64(c[1].time)/float64(c[0].time), name+"-time-ratio")
			b.ReportMetric(float64(c[1].heap)/float64(c[0].heap), name+"-heap-ratio")
			b.ReportMetric(float64(c[1].rss)/float64(c[0].rss), name+"-RSS-ratio")
		}
	}
}

type runCost struct {
	time time.Duration
	heap uint64 // the most that the process had in use, garbage included
	rss  int64  // the process's peak
}

func (c runCost) String() string {
	return fmt.Sprintf("%s, heap %d MiB, RSS %d MiB", c.time.Round(time.Millisecond), c.heap>>20, c.rss>>20)
}

func measure(f func()) (c runCost) {
	debug.FreeOSMemory()
	telemetry.ResetPeakRSS()
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		for tick := time.Tick(2 * time.Millisecond); ; {
			metrics.Read(sample)
			c.heap = max(c.heap, sample[0].Value.Uint64())
			select {
			case <-tick:
			case <-done:
				return
			}
		}
	})
	began := time.Now()
	f()
	c.time = time.Since(began)
	_, c.rss = telemetry.ProcessRSS()
	close(done)
	wg.Wait()
	return c
}

// A day passes 144 cycles. Here they take 15 seconds, on a node whose logs have nothing to free.
func BenchmarkIdle(b *testing.B) {
	const tick = 100 * time.Millisecond
	for b.Loop() {
		c := node.Config{GC: node.GCConfig{Interval: tick}}
		c.Log.CutAge = tick
		r := newRig(b, c)
		r.appendOneByOne(r.writers(20, wpd.LogConfig{RetentionAge: time.Hour, RetentionBytes: 1 << 30}), 1000, 100)
		r.collect()
		time.Sleep(5 * tick)
		r.resetCounts()
		time.Sleep(144 * tick)
		b.ReportMetric(float64(r.writes.Load()), "writes")
		b.ReportMetric(float64(r.reads.Load()+r.lists.Load()), "other-requests")
	}
}
