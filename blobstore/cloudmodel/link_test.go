package cloudmodel_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func zeros(n int) [][]byte { return [][]byte{make([]byte, n)} }

func seconds(t *testing.T, f func() error) float64 {
	start := time.Now()
	require.NoError(t, f())
	return time.Since(start).Seconds()
}

func TestLinkSharesItsRateAndQueue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		link := cloudmodel.NewLink(blobtest.NewMem(), cloudmodel.LinkShape{Up: 1e6, Down: 2e6, Queue: time.Second}, 1)
		var moved atomic.Int64
		ctx := storecall.WithProgress(t.Context(), storecall.Progress{Moved: func(n int) { moved.Add(int64(n)) }})
		start := time.Now()
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() { require.NoError(t, link.Create(ctx, fmt.Sprint("large", i), zeros(1e6))) })
		}
		time.Sleep(time.Second)
		require.InEpsilon(t, 2e6, moved.Load(), 0.02, "what has arrived, and what is in the queue")
		require.InDelta(t, 1, seconds(t, func() error { return link.Create(t.Context(), "small", body) }), 0.05)
		wg.Wait()
		require.InDelta(t, 4, time.Since(start).Seconds(), 0.05)
		require.Equal(t, time.Second, link.Counts().Queued)

		moved.Store(0)
		wg.Go(func() {
			_, _, err := link.ReadRange(ctx, "large0", 0, 1e6)
			require.NoError(t, err)
		})
		time.Sleep(250 * time.Millisecond)
		require.InEpsilon(t, 0.5e6, moved.Load(), 0.03, "only what has arrived")
		wg.Wait()
	})
}

func TestLinkOverlapsWithTheStoresTransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{BytesPerSecond: 1e6}, 1)
		for rate, want := range map[int64]float64{0: 1, 2e6: 1, 0.5e6: 2} {
			link := cloudmodel.NewLink(store, cloudmodel.LinkShape{Up: rate, Down: rate}, 1)
			key := fmt.Sprint(rate)
			require.InDelta(t, want, seconds(t, func() error { return link.Create(t.Context(), key, zeros(1e6)) }), 0.01)
			require.InDelta(t, want, seconds(t, func() error {
				_, _, err := link.ReadRange(t.Context(), key, 0, 1e6)
				return err
			}), 0.01)
		}
	})
}

func TestLinkFaults(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		link := cloudmodel.NewLink(blobtest.NewMem(), cloudmodel.LinkShape{UploadBytesMax: 8000}, 1)
		keys := 0
		passes := func(ctx context.Context, size int) bool {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			keys++
			return link.Create(ctx, fmt.Sprint(keys), zeros(size)) == nil
		}
		require.True(t, passes(t.Context(), 8000))
		require.False(t, passes(t.Context(), 8001))

		link.ForgetConnections(40)
		require.False(t, passes(t.Context(), 1))
		require.False(t, passes(t.Context(), 1))
		require.True(t, passes(storecall.WithNewConnection(t.Context()), 1))
		require.True(t, passes(t.Context(), 1))
		require.Equal(t, 2, link.Counts().Forgotten)

		link.SetShape(cloudmodel.LinkShape{Hung: 0.3})
		for range 1000 {
			passes(t.Context(), 9000)
		}
		require.InDelta(t, 300, link.Counts().Hung, 50)
	})
}
