//go:build !wpd_no_http

package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests measure the whole process, so none of them is parallel.

func memoryAfterGC() (m runtime.MemStats) {
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m
}

func liveMiB() float64 {
	m := memoryAfterGC()
	return float64(m.HeapAlloc+m.StackInuse) / (1 << 20)
}

// follow begins to follow a prefix over HTTP. The caller closes the response.
func (r *costRig) follow(prefix string) *http.Response {
	r.Helper()
	response, err := r.getEntries("follow&prefix=" + prefix)
	require.NoError(r, err)
	require.Equal(r, http.StatusOK, response.StatusCode)
	return response
}

func TestFollowersOfALargePrefixStayWithinTheMemoryLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds = 1024, 50
		followers := testenv.Pick(30, 200)
		r := newCostRig(t, func(c *node.Config) {
			c.MemoryLimit = 512 << 20
			// A node with an HTTP listener lowers these by itself.
			c.Log.CacheBytes = 48 << 20
			c.Log.PrefetchNodeBytes = 16 << 20
		})
		r.fill(logs, namesUnder("p/"), rounds, 20)
		r.serveHTTP()
		before := liveMiB()

		// Until hurry is set, each takes 200 kB/s, so it neither stalls nor ends.
		var hurry atomic.Bool
		pace := func(bytes int) {
			if !hurry.Load() {
				time.Sleep(time.Duration(bytes) * 5 * time.Microsecond)
			}
		}
		var reading errgroup.Group
		var responses []*http.Response
		progress := make([]prefixProgress, followers)
		for i := range progress {
			response := r.follow("p/")
			responses = append(responses, response)
			reading.Go(func() error { return progress[i].readLines(response.Body, pace) })
		}
		var most float64
		for range 3 {
			time.Sleep(300 * time.Millisecond)
			most = max(most, liveMiB()-before)
		}
		t.Logf("%d followers that catch up take %.1f MiB, with their clients", followers, most)
		require.Less(t, most, 32+float64(followers), "the slices have 32 MiB, and each follower has 1 MiB")

		hurry.Store(true)
		if testenv.FullSize() {
			require.NoError(t, reading.Wait())
			for _, p := range progress {
				require.Equal(t, logs*rounds, p.entries)
			}
			idle := liveMiB() - before
			t.Logf("once they have caught up, they take %.1f MiB", idle)
			require.Less(t, idle, float64(followers)/4)
		}
		for _, response := range responses {
			require.NoError(t, response.Body.Close())
		}
		_ = reading.Wait() // their responses were closed
	})
}

// idleFollowers follows the prefixes "idle/N/", of one log each, until stop is called.
func (r *costRig) idleFollowers(n int) (stop func()) {
	r.fill(n, func(i int) string { return fmt.Sprint("idle/", i, "/log") }, 1, 20)
	ctx, cancel := context.WithCancel(r.Context())
	var following errgroup.Group
	for i := range n {
		reader, err := r.node().Client().ReadPrefix(ctx, fmt.Sprint("idle/", i, "/"), wpd.PrefixOptions{Follow: true})
		require.NoError(r, err)
		page, err := reader.Next(ctx)
		require.NoError(r, err)
		require.True(r, page.CaughtUp)
		following.Go(func() error { return readUntilEnded(ctx, reader, 0) })
	}
	return func() {
		cancel()
		require.NoError(r, following.Wait())
	}
}

// readUntilEnded reads pages, with a pause after each, until the read or ctx ends. It closes the reader.
func readUntilEnded(ctx context.Context, reader *wpd.PrefixReader, pause time.Duration) error {
	for {
		_, err := reader.Next(ctx)
		if err == io.EOF || ctx.Err() != nil {
			return reader.Close()
		}
		if err != nil {
			return errors.Join(err, reader.Close())
		}
		time.Sleep(pause)
	}
}

func TestIdleFollowersAddFewAllocationsToAppends(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newCostRig(t, nil)
		writers := r.writers(200, namesUnder("busy/"))
		defer r.closeWriters(writers)
		// Each append has a fragment of its own, which is the most that followers can be woken.
		allocations := func() float64 {
			before := memoryAfterGC().Mallocs
			for i := range writers {
				r.appendRounds(writers[i:i+1], 1, 100)
				time.Sleep(time.Millisecond)
			}
			return float64(memoryAfterGC().Mallocs-before) / float64(len(writers))
		}
		allocations() // the first append to a log attaches it
		alone := allocations()
		defer r.idleFollowers(200)()
		beside := allocations()
		t.Logf("an append makes %.0f allocations alone, and %.0f beside the followers: %.2f times as many", alone, beside, beside/alone)
		require.LessOrEqual(t, beside/alone, 1.5)
	})
}

// cpuSeconds returns for how long the process has run Go code, with the garbage collector.
func cpuSeconds() float64 {
	runtime.GC() // only a collection updates these figures
	samples := []metrics.Sample{{Name: "/cpu/classes/total:cpu-seconds"}, {Name: "/cpu/classes/idle:cpu-seconds"}}
	metrics.Read(samples)
	return samples[0].Value.Float64() - samples[1].Value.Float64()
}

// An operation is ten appends. Its time is mostly waiting, so compare cpu-ns/op.
func BenchmarkAppendBesideIdleFollowers(b *testing.B) {
	for _, followers := range []int{0, 200} {
		b.Run(fmt.Sprint("followers=", followers), func(b *testing.B) {
			r := newCostRig(b, nil)
			writers := r.writers(200, namesUnder("busy/"))
			defer r.closeWriters(writers)
			r.appendRounds(writers, 1, 100)
			defer r.idleFollowers(followers)()
			b.ReportAllocs()
			before := cpuSeconds()
			for i := 0; b.Loop(); i = (i + 10) % len(writers) {
				r.appendRounds(writers[i:i+10], 1, 100)
			}
			b.ReportMetric((cpuSeconds()-before)*1e9/float64(b.N), "cpu-ns/op")
		})
	}
}
