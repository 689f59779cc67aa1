package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/importing"
)

// BenchmarkImport imports 64 MiB into one log, through a listener on the loopback.
func BenchmarkImport(b *testing.B) {
	const total = 64 << 20
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprint("batch=", size), func(b *testing.B) {
			n, err := node.Open(b.Context(), node.Config{Bucket: "file://" + b.TempDir(), DataDir: b.TempDir(), NoSync: true, Listen: "127.0.0.1:0"})
			require.NoError(b, err)
			defer func() { require.NoError(b, n.Close()) }()
			c, err := wpd.Dial(b.Context(), n.Addr().String())
			require.NoError(b, err)
			defer func() { require.NoError(b, c.Close()) }()
			_, writers := openImport(b, c, 1)
			w := writers[0]
			var builder fragment.BatchBuilder
			for range size >> 10 {
				if builder.Count() < fragment.BatchEntriesMax {
					require.NoError(b, builder.Add(nil, make([]byte, 1<<10)))
				}
			}
			batch := builder.Finish(fragment.BatchMeta{})
			count := total / batch.Len()
			b.SetBytes(int64(count * batch.Len()))
			for b.Loop() {
				for range count {
					batch.Stamp(fragment.Stamp{From: w.Next(), Time: 1})
					require.NoError(b, w.Append(b.Context(), batch))
				}
				require.NoError(b, w.Flush(b.Context()))
			}
		})
	}
}

// BenchmarkPromotion promotes 1,000 partitions at a stateless node, whose metadata are on a model of S3 too.
func BenchmarkPromotion(b *testing.B) {
	var promoting time.Duration
	for b.Loop() {
		onFakeTime(b, func(tb testing.TB) {
			store := blobstore.New(cloudmodel.New(blobtest.NewMem(), cloudmodel.S3(), 1), blobstore.Options{})
			defer func() { require.NoError(tb, store.Close()) }()
			n, err := node.Open(tb.Context(), node.Config{Store: store, Stateless: true})
			require.NoError(tb, err)
			defer func() { require.NoError(tb, n.Close()) }()
			promote, _ := openImport(tb, n.Client(), 1000)
			began := time.Now()
			require.NoError(tb, promote())
			promoting += time.Since(began)
		})
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(promoting.Seconds()/float64(b.N), "fake-s/op")
}

// openImport creates an importing topic, and opens all its partitions.
func openImport(tb testing.TB, c *wpd.Client, partitions int) (promote func() error, _ []*importing.Writer) {
	service := c.Service().Imports()
	sender := importing.NewSender(service, importing.BytesDefault)
	tb.Cleanup(sender.Close)
	first := make([]wpd.LSN, partitions)
	for i := range first {
		first[i] = 1
	}
	created, err := service.Create(tb.Context(), importSpec("topic", first...))
	require.NoError(tb, err)
	writers := make([]*importing.Writer, partitions)
	var g errgroup.Group
	for i, log := range created.Logs {
		g.Go(func() (err error) {
			writers[i], err = sender.Open(tb.Context(), log)
			return err
		})
	}
	require.NoError(tb, g.Wait())
	return func() error { return service.Promote(tb.Context(), created.Logs[0]) }, writers
}
