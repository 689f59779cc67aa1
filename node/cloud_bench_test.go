package node_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// This file needs no other of its package, and only released names besides cloudmodel. So it can be copied into a
// released commit to compare with it.

// cloudLoad is one Writer that pipelines entries to a store with the S3 profile, and a cold replay of them.
type cloudLoad struct {
	name        string
	entryBytes  int
	bytes       int
	memoryLimit int64
	inFlight    int
	grpc        bool
	// bucket returns the URL of a bucket that takes the profile's place. It may be nil.
	bucket func(tb testing.TB, seed uint64) string
}

// BenchmarkCloudRealTime has default settings, apart from the cases with a memory limit.
func BenchmarkCloudRealTime(b *testing.B) {
	for _, load := range []cloudLoad{
		{name: "default", entryBytes: 512 << 10, bytes: 1 << 30},
		{name: "grpc", entryBytes: 512 << 10, bytes: 1 << 30, grpc: true},
		{name: "2GiB", entryBytes: 512 << 10, bytes: 2 << 30, memoryLimit: 2 << 30, inFlight: 256 << 20},
		{name: "2GiB-grpc", entryBytes: 512 << 10, bytes: 2 << 30, memoryLimit: 2 << 30, inFlight: 256 << 20, grpc: true},
	} {
		b.Run(load.name, func(b *testing.B) { load.measure(b, func(run func(testing.TB)) { run(b) }) })
	}
}

// BenchmarkCloudFakeTime shows what the store and wpd's limits allow if processors and the network cost nothing.
func BenchmarkCloudFakeTime(b *testing.B) {
	for _, load := range []cloudLoad{
		{name: "default", entryBytes: 512 << 10, bytes: 1 << 30},
		{name: "8MiB-1KiB", entryBytes: 1 << 10, bytes: 256 << 20, inFlight: 8 << 20},
		{name: "2GiB", entryBytes: 512 << 10, bytes: 2 << 30, memoryLimit: 2 << 30, inFlight: 256 << 20},
		{name: "2GiB-4KiB", entryBytes: 4 << 10, bytes: 2 << 30, memoryLimit: 2 << 30, inFlight: 256 << 20},
		{name: "2GiB-1KiB", entryBytes: 1 << 10, bytes: 1 << 30, memoryLimit: 2 << 30, inFlight: 256 << 20},
	} {
		b.Run(load.name, func(b *testing.B) { load.measure(b, func(run func(testing.TB)) { onFakeTime(b, run) }) })
	}
}

// BenchmarkLargeEntriesOnFiles shows what the large batches and the wide window cost on a fast store.
func BenchmarkLargeEntriesOnFiles(b *testing.B) {
	files := func(tb testing.TB, _ uint64) string { return "file://" + tb.TempDir() }
	for _, load := range []cloudLoad{
		{name: "default", entryBytes: 64 << 10, bytes: 1 << 30, bucket: files},
		{name: "grpc", entryBytes: 64 << 10, bytes: 1 << 30, bucket: files, grpc: true},
		{name: "2GiB", entryBytes: 64 << 10, bytes: 1 << 30, bucket: files, memoryLimit: 2 << 30},
	} {
		b.Run(load.name, func(b *testing.B) { load.measure(b, func(run func(testing.TB)) { run(b) }) })
	}
}

// onFakeTime runs f as a test, because only a test can have a bubble.
func onFakeTime(b *testing.B, f func(testing.TB)) {
	test := testing.InternalTest{Name: b.Name(), F: func(t *testing.T) { bubble.Test(t, func(t *testing.T) { f(t) }) }}
	matchAll := func(_, _ string) (bool, error) { return true, nil }
	require.True(b, testing.RunTests(matchAll, []testing.InternalTest{test}))
}

// measure runs the load once for each operation, with the seeds 1, 2 and so on.
func (l cloudLoad) measure(b *testing.B, clock func(run func(testing.TB))) {
	var seed uint64
	var appending, replaying time.Duration
	for b.Loop() {
		clock(func(tb testing.TB) {
			seed++
			config := node.Config{DataDir: tb.TempDir(), NoSync: true, MemoryLimit: l.memoryLimit}
			if l.bucket != nil {
				config.Bucket = l.bucket(tb, seed)
			} else {
				config.Store = blobstore.New(cloudmodel.New(blobtest.NewMem(), cloudmodel.S3(), seed), blobstore.Options{})
				defer func() { require.NoError(tb, config.Store.Close()) }()
			}
			appending += l.onNode(tb, config, l.appendAll)
			replaying += l.onNode(tb, config, l.replay)
		})
	}
	megabytes := float64(seed) * float64(l.bytes) / 1e6
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(megabytes/appending.Seconds(), "append-MB/s")
	b.ReportMetric(megabytes/replaying.Seconds(), "replay-MB/s")
}

// onNode starts a node, whose cache is therefore empty, for one step.
func (l cloudLoad) onNode(tb testing.TB, config node.Config, step func(testing.TB, *wpd.Client) time.Duration) time.Duration {
	if l.grpc {
		config.Listen = "127.0.0.1:0"
	}
	n, err := node.Open(tb.Context(), config)
	require.NoError(tb, err)
	defer func() { require.NoError(tb, n.Close()) }()
	if !l.grpc {
		return step(tb, n.Client())
	}
	client, err := wpd.Dial(tb.Context(), n.Addr().String())
	require.NoError(tb, err)
	defer func() { require.NoError(tb, client.Close()) }()
	return step(tb, client)
}

func (l cloudLoad) appendAll(tb testing.TB, client *wpd.Client) time.Duration {
	ctx := tb.Context()
	log, err := client.Create(ctx, "log", wpd.LogConfig{})
	require.NoError(tb, err)
	w, err := log.Writer(ctx, wpd.InFlight(l.inFlight))
	require.NoError(tb, err)
	entry := wpd.Entry{Data: make([]byte, l.entryBytes)}
	start := time.Now()
	for range l.bytes / l.entryBytes {
		w.AppendAsync(ctx, entry)
	}
	require.NoError(tb, w.Flush(ctx))
	return time.Since(start)
}

func (l cloudLoad) replay(tb testing.TB, client *wpd.Client) time.Duration {
	ctx := tb.Context()
	log, err := client.Log(ctx, "log")
	require.NoError(tb, err)
	start := time.Now()
	r, err := log.Reader(ctx, wpd.Earliest)
	require.NoError(tb, err)
	for err == nil {
		_, err = r.NextBatch(ctx)
	}
	took := time.Since(start)
	require.ErrorIs(tb, err, io.EOF)
	require.EqualValues(tb, l.bytes/l.entryBytes+1, r.Position())
	require.NoError(tb, r.Close())
	return took
}
