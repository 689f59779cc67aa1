package node_test

import (
	"io"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/node"
)

// BenchmarkSnapshot compares saving and reading a snapshot with plain appends and a replay of as many bytes, on the S3 profile.
// Fake time shows what the store and wpd's limits allow. Real time also gives the memory: the peak of the live heap above
// that of the idle node. It includes the node's buffer and prefetch, and over gRPC both ends.
func BenchmarkSnapshot(b *testing.B) {
	for _, load := range []cloudLoad{
		{name: "256MiB", entryBytes: 512 << 10, bytes: 256 << 20},
		{name: "2GiB", entryBytes: 512 << 10, bytes: 2 << 30},
	} {
		b.Run(load.name+"/fake", func(b *testing.B) { load.compareSnapshot(b, true) })
		b.Run(load.name+"/real", func(b *testing.B) { load.compareSnapshot(b, false) })
		load.grpc = true
		b.Run(load.name+"/grpc", func(b *testing.B) { load.compareSnapshot(b, false) })
	}
}

func (l cloudLoad) compareSnapshot(b *testing.B, fakeTime bool) {
	clock := func(run func(testing.TB)) { run(b) }
	if fakeTime {
		clock = func(run func(testing.TB)) { onFakeTime(b, run) }
	}
	type step struct {
		name string
		run  func(testing.TB, *wpd.Client) time.Duration
		took time.Duration
		heap uint64
	}
	plain := []*step{{name: "append", run: l.appendAll}, {name: "replay", run: l.replay}}
	snapshot := []*step{{name: "save", run: l.saveSnapshot}, {name: "restore", run: l.readSnapshot}}
	var seed uint64
	for b.Loop() {
		seed++
		for _, steps := range [][]*step{plain, snapshot} {
			clock(func(tb testing.TB) {
				// Files and a small cache keep the stored bytes off the heap.
				files, err := filebucket.Open(tb.TempDir())
				require.NoError(tb, err)
				store := blobstore.New(cloudmodel.New(files, cloudmodel.S3(), seed), blobstore.Options{})
				defer func() { require.NoError(tb, store.Close()) }()
				config := node.Config{DataDir: tb.TempDir(), NoSync: true, Store: store}
				config.Log.CacheBytes = 8 << 20
				for _, s := range steps {
					s.took += l.onNode(tb, config, func(tb testing.TB, client *wpd.Client) time.Duration {
						if !fakeTime {
							added := watchLiveHeap()
							defer func() { s.heap = max(s.heap, added()) }()
						}
						return s.run(tb, client)
					})
				}
			})
		}
	}
	b.ReportMetric(0, "ns/op")
	for _, s := range append(plain, snapshot...) {
		b.ReportMetric(float64(seed)*float64(l.bytes)/1e6/s.took.Seconds(), s.name+"-MB/s")
		if !fakeTime {
			b.ReportMetric(float64(s.heap)/(1<<20), s.name+"-MiB")
		}
	}
}

// watchLiveHeap samples the live heap. It collects the garbage itself, because a background cycle counts as live
// all that is allocated while it runs. added ends the sampling, and returns the peak's rise.
func watchLiveHeap() (added func() uint64) {
	live := func() uint64 {
		runtime.GC()
		sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	runtime.GC() // the next cycle empties the pools
	before := live()
	stop, peak := make(chan struct{}), make(chan uint64)
	go func() {
		for most := before; ; most = max(most, live()) {
			select {
			case <-time.After(100 * time.Millisecond):
			case <-stop:
				peak <- most
				return
			}
		}
	}()
	return func() uint64 {
		close(stop)
		return <-peak - before
	}
}

// unchanged is an endless stream that costs nothing to produce.
type unchanged struct{}

func (unchanged) Read(p []byte) (int, error) { return len(p), nil }

func (l cloudLoad) saveSnapshot(tb testing.TB, client *wpd.Client) time.Duration {
	ctx := tb.Context()
	log, err := client.Create(ctx, "log", wpd.LogConfig{})
	require.NoError(tb, err)
	w, err := log.Writer(ctx, wpd.Exclusive())
	require.NoError(tb, err)
	start := time.Now()
	_, err = w.SaveSnapshot(ctx, wpd.Through(0), io.LimitReader(unchanged{}, int64(l.bytes)), wpd.SnapshotOptions{})
	require.NoError(tb, err)
	return time.Since(start)
}

func (l cloudLoad) readSnapshot(tb testing.TB, client *wpd.Client) time.Duration {
	ctx := tb.Context()
	log, err := client.Log(ctx, "log")
	require.NoError(tb, err)
	start := time.Now()
	s, err := log.OpenSnapshot(ctx)
	require.NoError(tb, err)
	n, err := io.Copy(io.Discard, s)
	took := time.Since(start)
	require.NoError(tb, err)
	require.EqualValues(tb, l.bytes, n)
	require.NoError(tb, s.Close())
	return took
}
