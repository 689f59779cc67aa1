package node_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// openWithDefaults opens a node with default settings, and a log.
func openWithDefaults(t *testing.T, raw blobstore.Raw, dir string) (*node.Node, *wpd.Log) {
	n, err := node.Open(t.Context(), node.Config{Store: blobstore.New(raw, blobstore.Options{}), DataDir: dir, NoSync: true})
	require.NoError(t, err)
	log, err := testcluster.OpenLog(t.Context(), n.Client(), "a")
	require.NoError(t, err)
	return n, log
}

// hundredPerSecond starts a call every 10 ms, without waiting for earlier ones, and returns their sorted times.
func hundredPerSecond(t *testing.T, lasts time.Duration, call func(i int) error) []time.Duration {
	times := make([]time.Duration, lasts/(10*time.Millisecond))
	var calls sync.WaitGroup
	for i := range times {
		calls.Go(func() {
			start := time.Now()
			if err := call(i); err != nil {
				t.Error(err)
			}
			times[i] = time.Since(start)
		})
		time.Sleep(10 * time.Millisecond)
	}
	calls.Wait()
	slices.Sort(times)
	return times
}

// TestSteadyAppendsOnCloud bounds the requests that hedging adds.
func TestSteadyAppendsOnCloud(t *testing.T) {
	lasts := testenv.Pick(30*time.Second, 20*time.Minute)
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		cloud := blobtest.NewFaults(blobtest.LikeS3(mem, 1))
		var creates, fragments atomic.Int64
		var seen sync.Map
		cloud.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Create && strings.HasPrefix(op.Key, "chains/") {
				creates.Add(1)
				if _, again := seen.LoadOrStore(op.Key, true); !again {
					fragments.Add(1)
				}
			}
			return nil
		})
		n, log := openWithDefaults(t, cloud, t.TempDir())
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		appends := hundredPerSecond(t, lasts, func(int) error {
			_, err := w.Append(t.Context(), make([]byte, 1024))
			return err
		})
		require.NoError(t, w.Close())
		require.NoError(t, n.Close())
		added := float64(creates.Load())/float64(fragments.Load()) - 1
		require.Positive(t, added)
		require.LessOrEqual(t, added, 0.15)

		alone := blobtest.LikeS3(blobtest.NewMem(), 2)
		puts := hundredPerSecond(t, lasts, func(i int) error {
			_ = alone.Create(t.Context(), fmt.Sprint(i), [][]byte{{1}}) // a failure takes its time too
			return nil
		})
		for _, q := range []float64{0.5, 0.99, 0.999} {
			at := int(q * float64(len(puts)))
			t.Logf("p%v: append %v, PUT %v, ratio %.2f", 100*q, appends[at].Round(time.Millisecond), puts[at].Round(time.Millisecond), appends[at].Seconds()/puts[at].Seconds())
		}
		t.Logf("%.1f fragments a second; hedging adds %.1f %%", float64(fragments.Load())/lasts.Seconds(), 100*added)
	})
}

// TestHungRequestOnCloud: neither a chain nor a cold reader waits for the timeout of a request that hangs.
func TestHungRequestOnCloud(t *testing.T) {
	const requestTimeout = 15 * time.Second
	bubble.Test(t, func(t *testing.T) {
		mem, dir := blobtest.NewMem(), t.TempDir()
		cloud := blobtest.NewFaults(blobtest.LikeS3(mem, 1))
		n, log := openWithDefaults(t, cloud, dir)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		hung := cloud.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true, Skip: 100, Count: 1})
		appends := hundredPerSecond(t, 5*time.Second, func(int) error {
			_, err := w.Append(t.Context(), []byte("entry"))
			return err
		})
		require.Equal(t, 1, hung.Hits())
		require.Less(t, slices.Max(appends), requestTimeout/10)
		t.Logf("the slowest append took %v", slices.Max(appends))
		require.NoError(t, w.Close())
		require.NoError(t, n.Close())

		cloud = blobtest.NewFaults(blobtest.LikeS3(mem, 2))
		n, log = openWithDefaults(t, cloud, dir)
		defer func() { require.NoError(t, n.Close()) }()
		hung = cloud.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "chains/", Hang: true, Skip: 50, Count: 1})
		var longest time.Duration
		entries, last := 0, time.Now()
		for _, err := range log.Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
			longest = max(longest, time.Since(last))
			last = time.Now()
			entries++
		}
		require.Len(t, appends, entries)
		require.Equal(t, 1, hung.Hits())
		require.Less(t, longest, requestTimeout/10)
		t.Logf("the reader's longest wait was %v", longest)
	})
}
