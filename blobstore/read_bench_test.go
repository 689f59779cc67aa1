package blobstore_test

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// BenchmarkReadInOrder tells what it costs to be a reader at all, without a node. Raw GETs
// drop their bytes unseen, in any order; the least that a reader does is to look at each
// once, in order. Both run by turns, and count with the concurrency that is best for them.
func BenchmarkReadInOrder(b *testing.B) {
	const objects, size = 64, 8 << 20
	s := stores.Start(b, stores.S3)
	s.Setenv(b)
	bucket, err := blobstore.Open(b.Context(), s.URL(b), blobstore.Options{})
	require.NoError(b, err)
	defer bucket.Close()
	body := bytes.Repeat([]byte{7}, size)
	sum := fragment.Checksum(body)
	for i := range objects {
		require.NoError(b, bucket.Create(b.Context(), fmt.Sprint(i), body))
	}
	defer runtime.KeepAlive(make([]byte, 128<<20)) // collections as rare as beside a node's cache

	rate := func(atOnce int, look bool) float64 {
		var g errgroup.Group
		g.SetLimit(atOnce)
		start, last := time.Now(), make(chan struct{})
		close(last)
		for i := range objects {
			turn, done := last, make(chan struct{})
			last = done
			g.Go(func() error {
				defer close(done)
				data, _, err := bucket.ReadRange(b.Context(), fmt.Sprint(i), 0, math.MaxInt64)
				if err != nil || !look {
					return err
				}
				if <-turn; fragment.Checksum(data) != sum {
					return fmt.Errorf("object %d has other bytes", i)
				}
				return nil
			})
		}
		require.NoError(b, g.Wait())
		return objects * size / 1e6 / time.Since(start).Seconds()
	}
	raw, ordered := map[int][]float64{}, map[int][]float64{}
	for b.Loop() {
		for _, n := range []int{4, 8, 16} {
			raw[n], ordered[n] = append(raw[n], rate(n, false)), append(ordered[n], rate(n, true))
		}
	}
	b.ReportMetric(bestMedian(raw), "raw-MB/s")
	b.ReportMetric(bestMedian(ordered)/bestMedian(raw), "of-raw")
}

func bestMedian(rates map[int][]float64) (best float64) {
	for _, r := range rates {
		slices.Sort(r)
		best = max(best, r[len(r)/2])
	}
	return best
}
