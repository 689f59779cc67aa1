package node_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/node"
)

// linkedNode is a node on fake time, whose way to the model of S3 has a rate and a queue of 1.2 s.
type linkedNode struct {
	testing.TB
	*node.Node
	config node.Config
	store  *cloudmodel.Store
	link   *cloudmodel.Link
	seed   uint64
}

func newLinkedNode(tb testing.TB, seed uint64, profile cloudmodel.Profile, config node.Config) *linkedNode {
	config.DataDir = tb.TempDir()
	config.NoSync = true
	n := &linkedNode{TB: tb, config: config, store: cloudmodel.New(blobtest.NewMem(), profile, seed), seed: seed}
	n.open()
	return n
}

// open starts the node with an empty cache, and with no knowledge of its link, which has no limit yet.
func (n *linkedNode) open() {
	n.link = cloudmodel.NewLink(n.store, cloudmodel.LinkShape{}, n.seed)
	n.config.Store = blobstore.New(n.link, blobstore.Options{})
	var err error
	n.Node, err = node.Open(n.Context(), n.config)
	require.NoError(n, err)
}

func (n *linkedNode) close() {
	n.link.SetShape(cloudmodel.LinkShape{})
	require.NoError(n, n.Close())
	require.NoError(n, n.config.Store.Close())
}

func (n *linkedNode) setRate(bytesPerSecond int64) {
	n.link.SetShape(cloudmodel.LinkShape{Up: bytesPerSecond, Down: bytesPerSecond, Queue: 1200 * time.Millisecond})
}

// awaitLimit fills the link until the node has found its bottleneck.
func (n *linkedNode) awaitLimit() {
	w, closeWriter := n.newWriter("warm-up")
	defer closeWriter()
	entry := wpd.Entry{Data: make([]byte, 64<<10)}
	for start := time.Now(); !link.Of(n.config.Store).Up.Divides(256 << 20); {
		require.Less(n, time.Since(start), 2*time.Minute)
		w.AppendAsync(n.Context(), entry)
	}
}

// newWriter creates a log, and writes it through the node's client.
func (n *linkedNode) newWriter(name string) (w *wpd.Writer, closeWriter func()) {
	log, err := n.Client().Create(n.Context(), name, wpd.LogConfig{})
	require.NoError(n, err)
	w, err = log.Writer(n.Context())
	require.NoError(n, err)
	return w, func() { require.NoError(n, w.Close()) }
}

func (n *linkedNode) fill(w *wpd.Writer, bytes int64, entryBytes int) {
	entry := wpd.Entry{Data: make([]byte, entryBytes)}
	for range bytes / int64(entryBytes) {
		w.AppendAsync(n.Context(), entry)
	}
	require.NoError(n, w.Flush(n.Context()))
}

// besideBulk is the outcome of a bulk load with small calls beside it.
type besideBulk struct {
	rate  float64 // of the bulk load, in bytes a second
	small []time.Duration
}

func (r besideBulk) percentile(p int) time.Duration {
	slices.Sort(r.small)
	return r.small[(len(r.small)-1)*p/100]
}

// runBeside begins a small call at intervals while bulk moves so many bytes. The calls do not wait for each other, so
// that a stall counts for as long as it lasts.
func runBeside(bytes int64, bulk func(), every time.Duration, small func(i int)) besideBulk {
	var r besideBulk
	var mu sync.Mutex
	var calls sync.WaitGroup
	running, stop := context.WithCancel(context.Background())
	calls.Go(func() {
		for i := 0; running.Err() == nil; i++ {
			calls.Go(func() {
				start := time.Now()
				small(i)
				mu.Lock()
				defer mu.Unlock()
				r.small = append(r.small, time.Since(start))
			})
			time.Sleep(every)
		}
	})
	start := time.Now()
	bulk()
	r.rate = float64(bytes) / time.Since(start).Seconds()
	stop()
	calls.Wait()
	return r
}

// appendBeside lets writers append so many bytes together, and a quiet log 1 KiB every 50 ms.
func (n *linkedNode) appendBeside(bytes int64, writers, entryBytes int) besideBulk {
	quiet, closeQuiet := n.newWriter("quiet")
	defer closeQuiet()
	var all []*wpd.Writer
	for i := range writers {
		w, closeBulk := n.newWriter(fmt.Sprint("bulk", i))
		defer closeBulk()
		all = append(all, w)
	}
	bulk := func() {
		var wg sync.WaitGroup
		for _, w := range all {
			wg.Go(func() { n.fill(w, bytes/int64(writers), entryBytes) })
		}
		wg.Wait()
	}
	return runBeside(bytes, bulk, 50*time.Millisecond, func(int) {
		_, err := quiet.Append(n.Context(), make([]byte, 1<<10))
		require.NoError(n, err)
	})
}

// replayBeside stores so many bytes and 50 small logs at full speed, and restarts the node. It then replays the bytes at
// a rate, and reads the small logs meanwhile, each once.
func (n *linkedNode) replayBeside(bytes, rate int64) besideBulk {
	const entryBytes, smallLogs = 512 << 10, 50
	w, closeBulk := n.newWriter("bulk")
	n.fill(w, bytes, entryBytes)
	closeBulk()
	for i := range smallLogs {
		w, closeSmall := n.newWriter(fmt.Sprint("small", i))
		n.fill(w, 64<<10, 64<<10)
		closeSmall()
	}
	n.close()
	n.open()
	n.setRate(rate)
	n.awaitLimit()
	every := time.Duration(bytes*int64(time.Second)/rate) / smallLogs
	r := runBeside(bytes, func() { n.readAll("bulk", bytes/entryBytes) }, every, func(i int) {
		if i < smallLogs {
			n.readAll(fmt.Sprint("small", i), 1)
		}
	})
	r.small = slices.DeleteFunc(r.small, func(took time.Duration) bool { return took == 0 })
	return r
}

func (n *linkedNode) readAll(name string, entries int64) {
	log, err := n.Client().Log(n.Context(), name)
	require.NoError(n, err)
	r, err := log.Reader(n.Context(), wpd.Earliest)
	require.NoError(n, err)
	for err == nil {
		_, err = r.NextBatch(n.Context())
	}
	require.ErrorIs(n, err, io.EOF)
	require.EqualValues(n, entries+1, r.Position())
	require.NoError(n, r.Close())
}

// BenchmarkLinkFakeTime fills a link for 30 s, after the node has found the bottleneck. Each operation has another seed, and the
// percentiles are those of all.
func BenchmarkLinkFakeTime(b *testing.B) {
	for _, megabytes := range []int64{5, 20, 100} {
		rate := megabytes * 1e6
		bytes := 30 * rate >> 21 << 21
		measure := func(name string, load func(*linkedNode) besideBulk) {
			b.Run(fmt.Sprintf("%s/%dMBps", name, megabytes), func(b *testing.B) {
				var all besideBulk
				var seed uint64
				for b.Loop() {
					seed++
					onFakeTime(b, func(tb testing.TB) {
						n := newLinkedNode(tb, seed, cloudmodel.S3(), node.Config{})
						defer n.close()
						r := load(n)
						all.rate += r.rate
						all.small = append(all.small, r.small...)
					})
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(all.rate/float64(seed)/float64(rate), "of-link")
				b.ReportMetric(all.percentile(50).Seconds(), "small-p50-s")
				b.ReportMetric(all.percentile(99).Seconds(), "small-p99-s")
				b.ReportMetric(all.percentile(100).Seconds(), "small-max-s")
			})
		}
		for _, writers := range []int{1, 4} {
			measure(fmt.Sprintf("append-%d", writers), func(n *linkedNode) besideBulk {
				n.setRate(rate)
				n.awaitLimit()
				return n.appendBeside(bytes, writers, 64<<10)
			})
		}
		measure("replay", func(n *linkedNode) besideBulk { return n.replayBeside(bytes, rate) })
	}
}
