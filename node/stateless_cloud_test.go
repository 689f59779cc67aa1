package node_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// These tests bound requests. They also log the figures of docs/reference/benchmarks.md, since a benchmark cannot run on fake time.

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
	at := func(q float64) time.Duration { return times[int(q*float64(len(times)-1))].Round(time.Millisecond) }
	return fmt.Sprintf("p50 %v, p90 %v, longest of %d %v", at(0.5), at(0.9), len(times), at(1))
}

func TestStatelessStartsOnCloud(t *testing.T) {
	starts := testenv.Pick(25, 1005)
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
		began := time.Now()
		require.Len(t, in.get(t, "log-0"), 1+starts)
		t.Logf("replay of an entry from each start: %v", time.Since(began).Round(time.Millisecond))
		require.NoError(t, in.Close())
	})
}

func TestStatelessTakeoversOnCloud(t *testing.T) {
	var killed, busy, told []time.Duration
	for round := range testenv.Pick(1, 41) {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			b.starts = 10 * uint64(round) // the seed of the store's latencies
			old := b.start()
			old.putMany(t, 100)
			w, err := old.put(t, "steady").Writer(t.Context())
			require.NoError(t, err)
			// A cut is made about every two minutes. The longer ago it was, the more there is to seal.
			hundredPerSecond(t, time.Duration(1+3*round)*time.Second, func(int) error {
				_, err := w.Append(t.Context(), []byte("entry"))
				return err
			})
			old.kill()
			old, took := b.startAndAppend()
			killed = append(killed, took)

			wait := old.keepBusy(t)
			time.Sleep(3 * time.Second)
			in, took := b.startAndAppend()
			busy = append(busy, took)
			wait()
			require.NoError(t, old.Close())

			time.Sleep(2*time.Second + time.Duration(round)*31*time.Millisecond) // at any phase of its checks
			began := time.Now()
			ended := make(chan time.Duration, 1)
			go func() {
				<-in.Done()
				ended <- time.Since(began)
			}()
			last := b.start()
			told = append(told, <-ended)
			require.ErrorIs(t, in.Err(), node.ErrSuperseded)
			require.NoError(t, in.Close())
			require.Equal(t, []string{"entry", "first", "first"}, last.get(t, "log-0"))
			require.NoError(t, last.Close())
		})
	}
	t.Logf("to the first append after a kill: %s", spread(killed))
	t.Logf("against a busy instance: %s", spread(busy))
	t.Logf("from Open until an idle instance is told: %s", spread(told))
}

// TestStatelessAppendsOnCloud checks that appends cost no write to the metadata, and logs how they compare with those
// of a node with a data directory.
func TestStatelessAppendsOnCloud(t *testing.T) {
	lasts := testenv.Pick(2*time.Second, 5*time.Minute)
	bulk := testenv.Pick(8, 1800)
	measure := func(stateless bool) (latencies []time.Duration, bulkTime time.Duration) {
		bubble.Test(t, func(t *testing.T) {
			b := newStatelessBucket(t)
			if !stateless {
				b.config = node.Config{DataDir: t.TempDir(), NoSync: true}
			}
			in := b.start()
			w, err := in.put(t, "a", "first").Writer(t.Context())
			require.NoError(t, err)
			records := len(b.mem.Keys(metalog.Prefix))
			latencies = hundredPerSecond(t, lasts, func(int) error {
				_, err := w.Append(t.Context(), make([]byte, 1024))
				return err
			})
			if !testenv.FullSize() { // a long run also cuts and collects
				require.Len(t, b.mem.Keys(metalog.Prefix), records)
			}
			data := make([]byte, 512<<10)
			began := time.Now()
			for range bulk {
				w.AppendAsync(t.Context(), wpd.Entry{Data: data})
			}
			require.NoError(t, w.Close())
			bulkTime = time.Since(began)
			require.NoError(t, in.Close())
		})
		return latencies, bulkTime
	}
	with, withTime := measure(false)
	without, withoutTime := measure(true)
	for _, q := range []float64{0.5, 0.99} {
		at := int(q * float64(len(with)))
		t.Logf("p%v: stateless %v, with a data directory %v, ratio %.2f", 100*q, without[at], with[at], without[at].Seconds()/with[at].Seconds())
	}
	t.Logf("throughput ratio %.2f", withTime.Seconds()/withoutTime.Seconds())
}

func TestStatelessIdleCost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newStatelessBucket(t)
		b.secure()
		in := b.start()
		in.put(t, "a", "1")
		_, _, err := in.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Allow: []string{"read:*"}})
		require.NoError(t, err)
		time.Sleep(testenv.Pick(22*time.Minute, 3*time.Hour)) // it cuts and collects, and later compacts
		dollars := func() float64 {
			writes := in.faults.Count(blobtest.Create) + in.faults.Count(blobtest.List)
			return float64(writes)*0.005/1000 + float64(in.faults.Count(blobtest.Read))*0.0004/1000
		}
		before := dollars()
		lasts := testenv.Pick(5*time.Minute, 3*time.Hour)
		time.Sleep(lasts)
		perMonth := (dollars() - before) * 30 * 24 / lasts.Hours()
		t.Logf("$%.2f a month", perMonth)
		require.Less(t, perMonth, 2.0)
		require.NoError(t, in.Close())
	})
}
