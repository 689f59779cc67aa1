package node_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/testlevel"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests bound requests. They also log the figures of docs/benchmarks.md, since a benchmark cannot run on fake time.

// startAndAppend starts an instance as a database does, and returns the time until its first entry is acknowledged.
func (b *statelessBucket) startAndAppend() (*instance, time.Duration) {
	t := b.t
	began := time.Now()
	in := b.start()
	log, err := in.Client().CreateOrOpen(t.Context(), "log-0", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context(), wpd.Exclusive())
	require.NoError(t, err)
	_, err = w.Append(t.Context(), []byte("first"))
	require.NoError(t, err)
	return in, time.Since(began)
}

func spread(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("median %v, longest of %d %v", times[len(times)/2].Round(time.Millisecond), len(times), times[len(times)-1].Round(time.Millisecond))
}

func TestStatelessStartsOnCloud(t *testing.T) {
	starts := testlevel.Pick(30, 1005)
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.putMany(t, 100)
		var requests []int64
		for range starts {
			in.kill()
			in, _ = b.startAndAppend()
			requests = append(requests, in.requests.Load())
		}
		around := func(start int) float64 { // hedging and short pages vary
			some := slices.Sorted(slices.Values(requests[start-5 : start+4]))
			return float64(some[len(some)/2])
		}
		t.Logf("requests of start 10: %v; of start %d: %v", around(10), starts-5, around(starts-5))
		require.LessOrEqual(t, around(starts-5)/around(10), 1.3)
		require.NoError(t, in.Close())
	})
}

func TestStatelessTakeoversOnCloud(t *testing.T) {
	rounds := testlevel.Pick(2, 21)
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		var killed, busy, told []time.Duration
		for range rounds {
			in.putMany(t, 100)
			w, err := in.put(t, "steady").Writer(t.Context())
			require.NoError(t, err)
			hundredPerSecond(t, 5*time.Second, func(int) error {
				_, err := w.Append(t.Context(), []byte("entry"))
				return err
			})
			in.kill()
			var took time.Duration
			in, took = b.startAndAppend()
			killed = append(killed, took)
			log, err := in.Client().Log(t.Context(), "log-0")
			require.NoError(t, err)
			require.NoError(t, log.ReleaseExclusive(t.Context()))

			old := in
			wait := old.keepBusy(t)
			time.Sleep(5 * time.Second)
			in, took = b.startAndAppend()
			busy = append(busy, took)
			wait()
			require.NoError(t, old.Close())

			old = in
			time.Sleep(time.Second)
			began := time.Now()
			ended := make(chan time.Duration, 1)
			go func() {
				<-old.Done()
				ended <- time.Since(began)
			}()
			in = b.start()
			told = append(told, <-ended)
			require.NoError(t, old.Close())
			log, err = in.Client().Log(t.Context(), "log-0")
			require.NoError(t, err)
			require.NoError(t, log.ReleaseExclusive(t.Context()))
		}
		require.NoError(t, in.Close())
		t.Logf("to the first append after a kill: %s", spread(killed))
		t.Logf("against a busy instance: %s", spread(busy))
		t.Logf("from Open until an idle instance is told: %s", spread(told))
	})
}

func TestStatelessIdleCost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		in := b.start()
		in.put(t, "a", "1")
		time.Sleep(testlevel.Pick(2*time.Minute, 3*time.Hour)) // it collects, and later cuts and compacts
		dollars := func() float64 {
			writes := in.faults.Count(blobtest.Create) + in.faults.Count(blobtest.List)
			return float64(writes)*0.005/1000 + float64(in.faults.Count(blobtest.Read))*0.0004/1000
		}
		before := dollars()
		lasts := testlevel.Pick(10*time.Minute, 6*time.Hour)
		time.Sleep(lasts)
		perMonth := (dollars() - before) * 30 * 24 / lasts.Hours()
		t.Logf("$%.2f a month", perMonth)
		require.Less(t, perMonth, 2.0)
		require.NoError(t, in.Close())
	})
}
