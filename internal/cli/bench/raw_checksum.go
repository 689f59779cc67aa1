package bench

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// The checksum loop is the reference for cold reads. Raw reads discard their
// bytes, but wpd bench read checksums each byte three times: on arrival, when
// the reader returns it, and in the benchmark. The loop does the same without a
// node.

// checksumPiece stays in a processor's cache from one checksum to the next, as a
// batch does at best.
const checksumPiece = 256 << 10

// checksumConcurrency lists the numbers of concurrent reads that the loop tries.
// The fastest counts.
var checksumConcurrency = []int{4, 8, 16}

// measureChecksumLoop runs the loop once at each concurrency, on the objects of
// measureReads, and adds its rates to rates.
func (r *rawLimit) measureChecksumLoop(ctx context.Context, rates rawRates) error {
	var keys []string
	for key, err := range r.bucket.List(ctx, r.stockPrefix, "") {
		if err != nil {
			return fmt.Errorf("checksum loop: %w", err)
		}
		keys = append(keys, key)
	}
	for _, atOnce := range checksumConcurrency {
		start := time.Now()
		bytes, err := checksumLoop(ctx, r.bucket, keys, atOnce, fragment.Checksum)
		if err != nil {
			return fmt.Errorf("checksum loop: %w", err)
		}
		rates[atOnce] = append(rates[atOnce], output.PerSecond(float64(bytes)/1e6, time.Since(start)))
	}
	return nil
}

// checksumLoop reads objects concurrently and returns their total size. It
// checksums each byte once on arrival, and twice more in the order of keys.
func checksumLoop(ctx context.Context, bucket *blobstore.Bucket, keys []string, atOnce int, checksum func(...[]byte) uint32) (int64, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	var bytes atomic.Int64
	last := make(chan struct{})
	close(last)
	for _, key := range keys {
		turn, done := last, make(chan struct{})
		last = done
		g.Go(func() error {
			defer close(done)
			var sums []uint32
			sumNewPieces := func(data []byte) {
				for piece := range slices.Chunk(data[min(len(sums)*checksumPiece, len(data)):], checksumPiece) {
					sums = append(sums, checksum(piece))
				}
			}
			data, _, err := bucket.Read(ctx, storecall.Read{Key: key, Length: doctor.RawObjectBytesMax, Seen: func(data []byte) {
				sumNewPieces(data[:len(data)-len(data)%checksumPiece])
			}})
			if err != nil {
				return err
			}
			sumNewPieces(data) // a driver need not report every arrival
			<-turn
			for i, want := range sums {
				piece := data[i*checksumPiece : min((i+1)*checksumPiece, len(data))]
				for range 2 {
					if checksum(piece) != want {
						return fmt.Errorf("object %s changed in memory after it arrived", key)
					}
				}
			}
			bytes.Add(int64(len(data)))
			return nil
		})
	}
	err := g.Wait()
	return bytes.Load(), err
}
