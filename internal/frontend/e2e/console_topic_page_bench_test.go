package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/console"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/topics"
)

// fillTopic writes 64 KiB to each of 1,000 partitions, in 16 rounds.
func fillTopic(b *testing.B, n *node.Node) (logs []fragment.LogID) {
	ctx := b.Context()
	t, err := n.Logs().Topics().Create(ctx, "t", 1000, topics.Config{}, false)
	require.NoError(b, err)
	batch := slices.Repeat([]wpd.Entry{keyed("k", strings.Repeat("x", 1024))}, 4)
	var g errgroup.Group
	for _, p := range t.Partitions {
		logs = append(logs, p.Log)
		log, err := n.Client().Log(ctx, p.Name)
		require.NoError(b, err)
		g.Go(func() error {
			w, err := log.Writer(ctx)
			for i := 0; i < 16 && err == nil; i++ {
				_, err = w.AppendBatch(ctx, batch)
			}
			if err != nil {
				return err
			}
			return w.Close()
		})
	}
	require.NoError(b, g.Wait())
	return logs
}

// BenchmarkColdPage finds a topic's last page after a restart, on the profile of S3.
func BenchmarkColdPage(b *testing.B) {
	mem, dir := blobtest.NewMem(), b.TempDir()
	var seed uint64
	withNode := func(use func(*node.Node, *blobtest.Faults)) {
		seed++
		faults := blobtest.NewFaults(blobtest.LikeS3(mem, seed))
		n, err := node.Open(b.Context(), node.Config{Store: blobstore.New(faults, blobstore.Options{}), DataDir: dir})
		require.NoError(b, err)
		use(n, faults)
		require.NoError(b, n.Close())
	}
	var logs []fragment.LogID
	for _, compacted := range []bool{false, true} {
		withNode(func(n *node.Node, _ *blobtest.Faults) {
			require.NoError(b, n.Client().SetGCPaused(b.Context(), !compacted))
			if compacted {
				_, err := n.Client().RunGC(b.Context())
				require.NoError(b, err)
			} else {
				logs = fillTopic(b, n)
			}
		})
		b.Run(fmt.Sprint("compacted=", compacted), func(b *testing.B) {
			var gets atomic.Int64
			b.StopTimer()
			for range b.N {
				withNode(func(n *node.Node, faults *blobtest.Faults) {
					faults.Hook(func(_ context.Context, op blobtest.Op) error {
						if op.Kind == blobtest.Read {
							gets.Add(1)
						}
						return nil
					})
					b.StartTimer()
					page, err := console.Browse(b.Context(), n.Logs(), logs, console.BrowseQuery{Backward: true}, time.Hour)
					b.StopTimer()
					require.NoError(b, err)
					require.Len(b, page.Records, 100)
				})
			}
			b.ReportMetric(float64(gets.Load())/float64(b.N), "GETs/op")
		})
	}
}
