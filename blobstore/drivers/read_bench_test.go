package drivers_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// BenchmarkReadInOrder tells what it costs to be a reader at all, without a node. Raw GETs
// drop their bytes unseen, in any order. The least that a reader does is to look at each
// once, in order. What wpd bench read does is to sum each up as it arrives, and twice in
// order: so that is a ceiling for its ratio. All run by turns, and count with the
// concurrency that is best for them.
func BenchmarkReadInOrder(b *testing.B) {
	const objects, size = 64, 8 << 20
	s := stores.Start(b, stores.S3)
	s.Setenv(b)
	bucket, err := drivers.Open(b.Context(), s.URL(b), blobstore.Options{})
	require.NoError(b, err)
	defer bucket.Close()
	for i := range objects {
		require.NoError(b, bucket.Create(b.Context(), fmt.Sprint(i), bytes.Repeat(piece, size/len(piece))))
	}
	defer runtime.KeepAlive(make([]byte, 128<<20)) // collections as rare as beside a node's cache

	raw, once, thrice := looker{}, looker{inOrder: 1}, looker{arriving: 1, inOrder: 2}
	rates := map[looker]map[int][]float64{raw: {}, once: {}, thrice: {}}
	for b.Loop() {
		for _, atOnce := range []int{4, 8, 16} {
			for l, r := range rates {
				start := time.Now()
				require.NoError(b, l.readAll(b.Context(), bucket, objects, atOnce))
				r[atOnce] = append(r[atOnce], objects*size/1e6/time.Since(start).Seconds())
			}
		}
	}
	b.ReportMetric(bestMedian(rates[raw]), "raw-MB/s")
	b.ReportMetric(bestMedian(rates[once])/bestMedian(rates[raw]), "once/raw")
	b.ReportMetric(bestMedian(rates[thrice])/bestMedian(rates[raw]), "thrice/raw")
}

// piece is what the objects are made of. It stays in a processor's caches from one sum to
// the next, as a batch does at best.
var (
	piece    = bytes.Repeat([]byte{7}, 256<<10)
	pieceSum = fragment.Checksum(piece)
)

// looker reads, and sums up each byte so many times: while it arrives, and when the objects
// before it are done.
type looker struct{ arriving, inOrder int }

func (l looker) readAll(ctx context.Context, bucket *blobstore.Bucket, objects, atOnce int) error {
	var g errgroup.Group
	g.SetLimit(atOnce)
	last := make(chan struct{})
	close(last)
	for i := range objects {
		turn, done := last, make(chan struct{})
		last = done
		g.Go(func() error {
			defer close(done)
			seen, good := 0, true
			data, _, err := bucket.Read(ctx, storecall.Read{Key: fmt.Sprint(i), Length: math.MaxInt64, Seen: func(data []byte) {
				good, seen = good && look(data[seen:], l.arriving), len(data)
			}})
			if err != nil || l.inOrder == 0 {
				return err
			}
			if <-turn; !good || !look(data, l.inOrder) {
				return fmt.Errorf("object %d has other bytes", i)
			}
			return nil
		})
	}
	return g.Wait()
}

// look sums up pieces, each so many times, and says whether all are right.
func look(data []byte, times int) bool {
	for p := range slices.Chunk(data, len(piece)) {
		for range times {
			if fragment.Checksum(p) != pieceSum {
				return false
			}
		}
	}
	return true
}

func bestMedian(rates map[int][]float64) (best float64) {
	for _, r := range rates {
		slices.Sort(r)
		best = max(best, r[len(r)/2])
	}
	return best
}
