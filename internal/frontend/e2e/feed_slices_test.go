package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// feedWorld has three nodes on the profile of S3. n1 writes, and n2 reads.
type feedWorld struct {
	*testing.T
	*testcluster.Cluster
	gets atomic.Int64 // of fragments, by n2
}

func inFeedWorld(t *testing.T, seed uint64, test func(w *feedWorld), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) {
		store := blobtest.LikeS3(blobtest.NewMem(), seed)
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		opts = append(opts, testcluster.WithStore(store), testcluster.WithHedging(),
			testcluster.WithLinks(testcluster.Link{Delay: 500 * time.Microsecond}, testcluster.Link{Delay: time.Microsecond}),
			testcluster.WithConfig(func(_ int, c *node.Config) {
				c.Cluster.MovesPerSecond = -1
				c.Log.ScrubBytesPerSec = -1
			}))
		w := &feedWorld{T: t, Cluster: testcluster.New(t, 3, opts...)}
		require.NoError(t, w.Client().SetGCPaused(t.Context(), true))
		w.Node(1).Faults.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Read && strings.HasPrefix(op.Key, "chains/") {
				w.gets.Add(1)
			}
			return nil
		})
		test(w)
	})
}

// create makes a log that n1 writes.
func (w *feedWorld) create(name string, c wpd.LogConfig) *wpd.Writer {
	log, err := w.Node(0).Client().Create(w.Context(), name, c)
	require.NoError(w, err)
	_, err = w.Node(0).Node().MoveLog(w.Context(), name, w.Node(0).Name)
	require.NoError(w, err)
	writer, err := log.Writer(w.Context())
	require.NoError(w, err)
	return writer
}

// follow opens a reader at n2.
func (w *feedWorld) follow(name string) *wpd.Reader {
	log, err := w.Node(1).Client().Log(w.Context(), name)
	require.NoError(w, err)
	r, err := log.Reader(w.Context(), wpd.Tail, wpd.Follow())
	require.NoError(w, err)
	return r
}

// timing has the sorted times from the appends of a run until their acknowledgements, and until the reader had them.
type timing struct{ acked, seen []time.Duration }

// run appends 100 entries a second that cannot be compressed, and requires that the reader gets them, if there is one.
func (w *feedWorld) run(writer *wpd.Writer, r *wpd.Reader, entries, size int) timing {
	const every = 10 * time.Millisecond
	x := timing{acked: make([]time.Duration, entries), seen: make([]time.Duration, entries)}
	data := make([][]byte, entries)
	for i := range data {
		data[i] = make([]byte, size)
		_, _ = rand.Read(data[i]) // never fails
	}
	start := time.Now()
	due := func(i int) time.Time { return start.Add(time.Duration(i+1) * every) }
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; r != nil && i < entries; i++ {
			e, err := r.Next(w.Context())
			if !assert.NoError(w, err) || !assert.Equal(w, data[i], e.Data) {
				return
			}
			x.seen[i] = time.Since(due(i))
		}
	})
	for i := range entries {
		time.Sleep(time.Until(due(i)))
		pending := writer.AppendAsync(w.Context(), wpd.Entry{Data: data[i]})
		wg.Go(func() {
			_, err := pending.Wait(w.Context())
			assert.NoError(w, err)
			x.acked[i] = time.Since(due(i))
		})
	}
	wg.Wait()
	slices.Sort(x.acked)
	slices.Sort(x.seen)
	return x
}

// cost returns n2's GETs of fragments during f, and the bytes that it got from n1.
func (w *feedWorld) cost(f func()) (gets int64, bytes int) {
	gets, bytes = w.gets.Load(), w.Net.Counts("n1", "n2").Bytes
	f()
	return w.gets.Load() - gets, w.Net.Counts("n1", "n2").Bytes - bytes
}

func TestFollowerNeedsNoGET(t *testing.T) {
	for _, encrypt := range []bool{false, true} {
		t.Run(fmt.Sprint("encrypt=", encrypt), func(t *testing.T) {
			inFeedWorld(t, 1, func(w *feedWorld) {
				followed, other := w.create("followed", wpd.LogConfig{Encrypt: encrypt}), w.create("other", wpd.LogConfig{})
				r := w.follow("followed")
				w.run(followed, r, 5, 100)

				gets, bytes := w.cost(func() {
					var wg sync.WaitGroup
					wg.Go(func() { w.run(other, nil, 50, 4000) })
					w.run(followed, r, 50, 100)
					wg.Wait()
				})
				require.Zero(w, gets)
				require.Less(w, bytes, 50*1000, "the log without a reader is not sent")

				gets, bytes = w.cost(func() { w.run(followed, r, 10, 30_000) })
				require.Positive(w, gets, "large slices come from the bucket")
				require.Less(w, bytes, 30_000)
			}, testcluster.WithEncryption())
		})
	}
}

func TestSubscriptionExpires(t *testing.T) {
	inFeedWorld(t, 1, func(w *feedWorld) {
		writer := w.create("a", wpd.LogConfig{})
		r := w.follow("a")
		w.run(writer, r, 5, 100)
		require.NoError(w, r.Close())
		sent := func() int {
			_, bytes := w.cost(func() {
				for range 5 { // in rounds, so that a slow create cannot make a slice too large for the feed
					w.run(writer, nil, 10, 1500)
				}
			})
			return bytes
		}
		require.Greater(w, sent(), 50*1000)
		time.Sleep(90 * time.Second)
		require.Less(w, sent(), 25*1000)
	})
}

// A reader gets from the bucket what a broken feed has not carried, and subscribes again: also at a new writer.
func TestFollowerSubscribesAgain(t *testing.T) {
	inFeedWorld(t, 1, func(w *feedWorld) {
		writer := w.create("a", wpd.LogConfig{})
		r := w.follow("a")
		needsNone := func() {
			w.run(writer, r, 100, 100)
			gets, _ := w.cost(func() { w.run(writer, r, 20, 100) })
			require.Zero(w, gets)
		}
		needsNone()

		gets, _ := w.cost(func() {
			w.CutPort(testcluster.Broken, "n2", w.Node(0).Addr())
			w.run(writer, r, 20, 100)
			w.Heal()
		})
		require.Positive(w, gets)
		time.Sleep(2 * time.Second) // the longest that the feed's backoff can be by now
		needsNone()

		_, err := w.Node(2).Node().MoveLog(w.Context(), "a", w.Node(2).Name)
		require.NoError(w, err)
		needsNone()
	})
}

// It gives figures of docs/reference/benchmarks.md, in fake time.
func TestFollowerLatency(t *testing.T) {
	testenv.FullOnly(t, "it only measures")
	const entries = 6000
	for _, size := range []int{100, 1 << 10, 32 << 10} {
		inFeedWorld(t, 1, func(w *feedWorld) {
			writer := w.create("a", wpd.LogConfig{})
			r := w.follow("a")
			w.run(writer, r, 200, size)
			var x timing
			gets, bytes := w.cost(func() { x = w.run(writer, r, entries, size) })
			for _, p := range []int{50, 99} {
				acked, seen := x.acked[entries*p/100], x.seen[entries*p/100]
				w.Logf("%d bytes, p%d: acknowledged %v, at the follower %v: %.3f", size, p, acked, seen, float64(seen)/float64(acked))
			}
			w.Logf("%d bytes: %d GETs, %d bytes from the writer", size, gets, bytes)
		})
	}
}
