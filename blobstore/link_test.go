package blobstore_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const mb = 1_000_000

var filler = make([]byte, 8<<20)

// sink is a store that keeps nothing, and in which every key has 8 MiB.
type sink struct{ blobstore.Raw }

func (sink) Create(context.Context, string, [][]byte) error { return nil }
func (sink) Close() error                                   { return nil }

func (sink) ReadRange(_ context.Context, _ string, offset, length int64) ([]byte, int64, error) {
	return filler[offset:][:min(length, int64(len(filler))-offset)], int64(len(filler)), nil
}

// linked is a bucket behind a link with a queue of 1.2 s.
type linked struct {
	*blobstore.Bucket
	t    *testing.T
	link *cloudmodel.Link
	keys atomic.Int64
}

func newLinked(t *testing.T, raw blobstore.Raw, profile cloudmodel.Profile, rate int64, seed uint64) *linked {
	l := &linked{t: t, link: cloudmodel.NewLink(cloudmodel.New(raw, profile, seed), cloudmodel.LinkShape{}, seed)}
	l.setRate(rate)
	l.Bucket = blobstore.New(l.link, blobstore.Options{})
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l
}

// steadyS3 is the model of S3 without its failures, which a sink cannot settle.
func steadyS3() cloudmodel.Profile {
	s3 := cloudmodel.S3()
	return cloudmodel.Profile{Create: s3.Create, Read: s3.Read, BytesPerSecond: s3.BytesPerSecond}
}

func (l *linked) setRate(rate int64) {
	l.link.SetShape(cloudmodel.LinkShape{Up: rate, Down: rate, Queue: 1200 * time.Millisecond})
}

func (l *linked) create(b *blobstore.Bucket, bytes int64) int64 {
	require.NoError(l.t, b.Create(l.t.Context(), fmt.Sprint(l.keys.Add(1)), filler[:bytes]))
	return bytes
}

// upload creates an object of the size that a chain would choose.
func (l *linked) upload() int64 {
	return l.create(l.Bucket, min(link.Of(l).Up.PieceBytes(), int64(len(filler))))
}

func (l *linked) download() int64 { return l.read(blobstore.ObjectBytesMax) }

func (l *linked) read(bytes int64) int64 {
	data, _, err := l.ReadRange(l.t.Context(), "key", 0, bytes)
	require.NoError(l.t, err)
	return int64(len(data))
}

// limited reports whether the node has found a bottleneck. Until then, no transfer is too large.
func limited(l *link.Limit) bool { return l.PieceBytes() < 512<<20 }

// awaitLimit repeats a transfer in so many goroutines until the node has found the bottleneck.
func (l *linked) awaitLimit(goroutines int, transfer func() int64) {
	var wg sync.WaitGroup
	start := time.Now()
	for range goroutines {
		wg.Go(func() {
			for !limited(link.Of(l).Up) && time.Since(start) < 2*time.Minute {
				transfer()
			}
		})
	}
	wg.Wait()
	require.True(l.t, limited(link.Of(l).Up))
}

// limitOnce gives the link a bottleneck for just as long as the node needs to find it.
func (l *linked) limitOnce() {
	l.setRate(5 * mb)
	l.awaitLimit(3, l.upload)
	l.setRate(0)
}

// keepBusy repeats a transfer in so many goroutines for a while, and returns the bytes a second.
func keepBusy(goroutines int, d time.Duration, transfer func() int64) float64 {
	var bytes atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for range goroutines {
		wg.Go(func() {
			for time.Since(start) < d {
				bytes.Add(transfer())
			}
		})
	}
	wg.Wait()
	return float64(bytes.Load()) / time.Since(start).Seconds()
}

// beside runs a load, and returns the median time of a small transfer meanwhile.
func beside(load func(), small func()) time.Duration {
	var done atomic.Bool
	var took []time.Duration
	var wg sync.WaitGroup
	wg.Go(func() {
		for !done.Load() {
			start := time.Now()
			small()
			took = append(took, time.Since(start))
			time.Sleep(100 * time.Millisecond)
		}
	})
	load()
	done.Store(true)
	wg.Wait()
	slices.Sort(took)
	return took[len(took)/2]
}

func TestFullLinkKeepsItsQueueShort(t *testing.T) {
	for _, rate := range []int64{5 * mb, 20 * mb, 50 * mb} {
		for name, c := range map[string]struct {
			goroutines int
			bulk       func(*linked) int64
			small      func(*linked) int64
		}{
			"pieces":  {12, (*linked).upload, func(l *linked) int64 { return l.create(l.Bucket, 1000) }},
			"batches": {48, func(l *linked) int64 { return l.create(l.Bucket, mb) }, func(l *linked) int64 { return l.create(l.Bucket, 1000) }},
			"reads":   {3, (*linked).download, func(l *linked) int64 { return l.read(64 << 10) }},
		} {
			t.Run(fmt.Sprintf("%s at %d MBps", name, rate/mb), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					l := newLinked(t, sink{}, steadyS3(), rate, 1)
					c.bulk(l) // a reader begins with one slice
					l.awaitLimit(c.goroutines, func() int64 { return c.bulk(l) })
					var got float64
					load := func() { got = keepBusy(c.goroutines, 20*time.Second, func() int64 { return c.bulk(l) }) }
					directions := link.Of(l)
					loaded, idle := directions.Up, directions.Down
					if name == "reads" {
						loaded, idle = idle, loaded
					}
					var samples, full int
					small := beside(load, func() {
						c.small(l)
						samples++
						if loaded.State().Full {
							full++
						}
					})
					require.Greater(t, got, 0.8*float64(rate))
					require.Less(t, small, 300*time.Millisecond+time.Duration(mb*time.Second)/time.Duration(rate))
					require.Greater(t, full, samples/5, "the report has gaps if only two batches fit the limit")
					require.False(t, idle.State().Full)
					time.Sleep(time.Minute)
					require.False(t, directions.Down.State().Full || directions.Up.State().Full)
				})
			})
		}
	}
}

// A request and its response cross both directions, so each sees the other's queue. Neither may starve, or outgrow it.
func TestBothDirectionsFull(t *testing.T) {
	for _, rate := range []int64{5 * mb, 20 * mb} {
		bubble.Test(t, func(t *testing.T) {
			l := newLinked(t, sink{}, steadyS3(), rate, 1)
			var up, down float64
			both := func() {
				var wg sync.WaitGroup
				wg.Go(func() { up = keepBusy(12, 30*time.Second, func() int64 { return l.create(l.Bucket, mb) }) })
				wg.Go(func() { down = keepBusy(3, 30*time.Second, l.download) })
				wg.Wait()
			}
			both()
			small := beside(both, func() { l.create(l.Bucket, 1000) })
			require.Greater(t, up, 0.4*float64(rate))
			require.Greater(t, down, 0.2*float64(rate))
			require.Less(t, small, 300*time.Millisecond+3*time.Duration(mb*time.Second)/time.Duration(rate))
		})
	}
}

// The queue of the second direction makes the first one probe. That must not keep the second from its own probe.
func TestSecondDirectionIsMeasuredSoon(t *testing.T) {
	var late []uint64
	for seed := range uint64(24) {
		bubble.Test(t, func(t *testing.T) {
			l := newLinked(t, sink{}, steadyS3(), int64(5*mb+seed*mb/8), seed)
			directions := link.Of(l)
			l.awaitLimit(24, func() int64 { return l.create(l.Bucket, mb) })
			const initial = 8 << 20
			upload := func() int64 { return l.create(l.Bucket, max(256<<10, directions.Up.PieceBytes())) }
			keepBusy(12, 5*time.Second, upload)
			var reads atomic.Int64
			download := func() int64 {
				if seed%2 == 0 && reads.Add(1)%50 < 6 {
					return l.read(1536 << 10)
				}
				return l.read(256 << 10)
			}
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { keepBusy(12, 8*time.Second, upload) })
			wg.Go(func() { keepBusy(32, 8*time.Second, download) })
			wg.Go(func() { keepBusy(2, 8*time.Second, func() int64 { return l.read(1000) }) })
			time.Sleep(4 * time.Second)
			for range 40 {
				if directions.Down.Bytes() >= initial {
					late = append(late, seed)
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	t.Logf("late: %v", late)
	require.LessOrEqual(t, len(late), 2, "seeds with the initial limit; only by rare chance does a probe find nothing to time")
}

// A probe asks for transfers like those before it. The link must be measured even if only smaller ones follow.
func TestLinkIsMeasuredWhenTransfersShrink(t *testing.T) {
	for _, size := range []int64{64 << 10, 128 << 10, 256 << 10} {
		bubble.Test(t, func(t *testing.T) {
			l := newLinked(t, sink{}, steadyS3(), 5*mb, 1)
			down := link.Of(l).Down
			const initial = 8 << 20
			var probed atomic.Bool
			var wg sync.WaitGroup
			start := time.Now()
			for range 8 {
				wg.Go(func() {
					for !probed.Load() && time.Since(start) < time.Minute {
						l.read(mb)
						probed.CompareAndSwap(false, down.Bytes() < initial)
					}
				})
			}
			wg.Wait()
			require.True(t, probed.Load())
			var got float64
			load := func() { got = keepBusy(int(initial/size), 6*time.Second, func() int64 { return l.read(size) }) }
			load()
			small := beside(load, func() { l.read(1000) })
			require.Less(t, small, 400*time.Millisecond, "reads of %d bytes", size)
			require.Greater(t, got, 0.8*5*mb, "reads of %d bytes", size)
		})
	}
}

// Each store delivers more if more is in flight, although its transfers are slow.
func TestSlowStoreIsNoFullLink(t *testing.T) {
	far := steadyS3()
	far.Create = cloudmodel.Latency{P50: time.Second, P95: 1200 * time.Millisecond, P99: 1500 * time.Millisecond, P999: 2 * time.Second}
	narrow := steadyS3()
	narrow.BytesPerSecond = 10 * mb
	for name, profile := range map[string]cloudmodel.Profile{"S3": steadyS3(), "far away": far, "slow connections": narrow} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := newLinked(t, sink{}, profile, 0, 1)
				each := profile.Create.P50.Seconds() + float64(len(filler))/float64(profile.BytesPerSecond)
				unlimited := 12 * float64(len(filler)) / each
				keepBusy(12, 15*time.Second, l.upload)
				require.Greater(t, keepBusy(12, 30*time.Second, l.upload), 0.9*unlimited)
				require.False(t, link.Of(l).Up.State().Full)

				for range 100 {
					l.create(l.Bucket, 100_000)
					time.Sleep(time.Minute)
				}
				require.GreaterOrEqual(t, link.Of(l).Up.Bytes(), 12*int64(len(filler)), "a burst after a pause starts at full speed")
			})
		})
	}
}

func TestLimitFollowsTheLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLinked(t, sink{}, steadyS3(), 0, 1)
		for _, rate := range []int64{200 * mb, 10 * mb, 100 * mb, 5 * mb, 20 * mb} {
			l.setRate(rate)
			var got float64
			var small time.Duration
			for range 8 { // the first windows have the uploads that were sized for the last rate
				small = beside(func() { got = keepBusy(12, 20*time.Second, l.upload) }, func() { l.create(l.Bucket, 1000) })
				if got > 0.85*float64(rate) && small < 400*time.Millisecond {
					break
				}
			}
			require.Greater(t, got, 0.85*float64(rate), rate)
			require.Less(t, small, 400*time.Millisecond, rate)
		}
	})
}

func TestBackgroundYieldsAndKeepsAFloor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate = 20 * mb
		l := newLinked(t, sink{}, steadyS3(), rate, 1)
		l.awaitLimit(12, l.upload)
		var background float64
		var wg sync.WaitGroup
		wg.Go(func() {
			background = keepBusy(2, time.Minute, func() int64 { return l.create(l.Background(), 8<<20) })
		})
		clients := keepBusy(12, time.Minute, l.upload)
		wg.Wait()
		require.Greater(t, clients, 0.8*rate)
		require.Greater(t, background, 0.04*rate)
	})
}

func TestReadsInPiecesGetTheSameBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(1, 2))
		object := make([]byte, 3<<20)
		for i := range object {
			object[i] = byte(rnd.Uint32())
		}
		mem := blobtest.NewMem()
		require.NoError(t, mem.Create(t.Context(), "key", [][]byte{object}))
		profile := steadyS3()
		profile.Failed = 0.02
		l := newLinked(t, mem, profile, 2*mb, 1)
		l.awaitLimit(3, l.download)
		keepBusy(3, 10*time.Second, l.download)

		const reads = 40
		before := l.Requests().Read
		size := int64(len(object))
		for range reads {
			offset := []int64{0, rnd.Int64N(size), size - 1, size, size + 1}[rnd.IntN(5)]
			length := []int64{rnd.Int64N(size), size, blobstore.ObjectBytesMax, math.MaxInt64}[rnd.IntN(4)]
			data, got, err := l.ReadRange(t.Context(), "key", offset, length)
			require.NoError(t, err)
			require.Equal(t, size, got)
			want := object[min(offset, size):]
			require.True(t, slices.Equal(want[:min(length, int64(len(want)))], data), "%d bytes at %d", length, offset)
		}
		require.Greater(t, l.Requests().Read-before, uint64(3*reads))

		replacement := make([]byte, 1<<20)
		time.AfterFunc(500*time.Millisecond, func() {
			require.NoError(t, mem.Delete(t.Context(), "key"))
			require.NoError(t, mem.Create(t.Context(), "key", [][]byte{replacement}))
		})
		data, _, err := l.ReadRange(t.Context(), "key", 0, size)
		require.NoError(t, err)
		require.True(t, slices.Equal(replacement, data), "bytes of two objects must not be joined")

		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, _, err = l.ReadRange(ctx, "key", 0, size)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestTransferThatMakesProgressDoesNotTimeOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLinked(t, sink{}, cloudmodel.Profile{}, 0, 1)
		l.link.SetShape(cloudmodel.LinkShape{Up: 50_000, Down: 50_000, Queue: 300 * time.Millisecond})
		start := time.Now()
		l.create(l.Bucket, 8<<20)
		l.download()
		require.Greater(t, time.Since(start), 5*time.Minute)
		require.Equal(t, blobstore.Requests{Create: 2, Read: 2}, l.Requests(), "one hedge each tries another connection")
	})
}

// badConnection is a store whose first read crawls.
type badConnection struct {
	sink
	used atomic.Bool
}

func (c *badConnection) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if c.used.Swap(true) {
		return c.sink.ReadRange(ctx, key, offset, length)
	}
	for retry.Sleep(ctx, 100*time.Millisecond) == nil {
		storecall.ProgressOf(ctx).Moved(10_000)
	}
	return nil, 0, ctx.Err()
}

func TestCrawlingConnectionIsHedged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := blobstore.New(&badConnection{}, blobstore.Options{})
		start := time.Now()
		_, _, err := b.ReadRange(t.Context(), "key", 0, 8<<20)
		require.NoError(t, err)
		require.Less(t, time.Since(start), 3*time.Second)
		require.EqualValues(t, 2, b.Requests().Read)
	})
}

func TestTimeoutIsNoCancellation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := blobstore.New(silent{}, blobstore.Options{MaxAttempts: 1})
		_, _, err := b.ReadRange(t.Context(), "key", 0, 1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, context.Canceled)
	})
}

// silent is a store that answers no read, and reports the end of its context as an SDK does.
type silent struct{ sink }

func (silent) ReadRange(ctx context.Context, _ string, _, _ int64) ([]byte, int64, error) {
	<-ctx.Done()
	return nil, 0, ctx.Err()
}

func TestForgottenConnections(t *testing.T) {
	for name, c := range map[string]struct {
		requests   int
		background bool
		pause      time.Duration
	}{
		"one request":     {1, false, 1500 * time.Millisecond},
		"a whole window":  {12, false, 3 * time.Second},
		"without a hedge": {1, true, 16 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := newLinked(t, blobtest.NewMem(), steadyS3(), 0, 1)
				b := l.Bucket
				if c.background {
					b = l.Background()
				}
				l.link.ForgetConnections(40)
				start := time.Now()
				keepBusy(c.requests, time.Nanosecond, func() int64 { return l.create(b, 1000) })
				require.Less(t, time.Since(start), c.pause)
				require.Equal(t, c.requests, l.link.Counts().Forgotten)
			})
		})
	}
}

func TestHungTransferDoesNotKeepTheLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLinked(t, sink{}, steadyS3(), 0, 1)
		l.limitOnce()
		l.link.SetShape(cloudmodel.LinkShape{UploadBytesMax: 6 << 20})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { require.ErrorIs(t, l.Background().Create(ctx, "hangs", filler), blobstore.ErrUnknown) })
		time.Sleep(time.Millisecond)
		start := time.Now()
		l.create(l.Bucket, 6<<20)
		require.InDelta(t, 2.2, time.Since(start).Seconds(), 0.3)
		require.Equal(t, 1, l.link.Counts().Hung)
		cancel()
		wg.Wait()
		require.Zero(t, link.Of(l).Up.State().InFlight)
	})
}

func TestSlowMomentOfTheStoreIsNoFullLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &pausing{}
		l := newLinked(t, store, steadyS3(), 0, 1)
		steady := func() int64 { return l.create(l.Bucket, 2*mb) }
		store.pause.Store(int64(time.Second))
		keepBusy(4, time.Second, steady)
		store.pause.Store(0)
		keepBusy(4, 10*time.Second, steady)
		require.False(t, limited(link.Of(l).Up))

		var seconds, full int
		for ; seconds < 100; seconds++ {
			keepBusy(4, time.Second, steady)
			if link.Of(l).Up.State().Full {
				full++
			}
		}
		require.Zero(t, full)
		keepBusy(12, 3*time.Second, l.upload)
		require.Greater(t, keepBusy(12, 3*time.Second, l.upload), 500.0*mb)
	})
}

func TestStragglersDoNotLowerTheLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := &pausing{}
		l := newLinked(t, store, cloudmodel.Profile{}, 0, 1)
		l.limitOnce()
		burst := func(creates int, takes time.Duration) {
			store.pause.Store(int64(takes))
			keepBusy(creates, time.Nanosecond, l.upload)
		}
		for range 2 {
			burst(12, 100*time.Millisecond)
		}
		require.True(t, limited(link.Of(l).Up))
		before := link.Of(l).Up.Bytes()
		burst(2, 500*time.Millisecond)
		burst(1, 100*time.Millisecond)
		burst(1, 100*time.Millisecond)
		require.GreaterOrEqual(t, link.Of(l).Up.Bytes(), before)
	})
}

// pausing is a sink whose creates take a time that can be changed.
type pausing struct {
	sink
	pause atomic.Int64
}

func (p *pausing) Create(context.Context, string, [][]byte) error {
	time.Sleep(time.Duration(p.pause.Load()))
	return nil
}

// Callers often ask for more than an object has.
func TestReadsOfSmallObjectsDoNotFillTheLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		require.NoError(t, mem.Create(t.Context(), "key", [][]byte{filler[:100]}))
		second := cloudmodel.Latency{P50: time.Second, P95: time.Second, P99: time.Second, P999: time.Second}
		l := newLinked(t, mem, cloudmodel.Profile{Read: second}, 0, 1)
		l.limitOnce()
		read := func() int64 { return l.read(1 << 20) }
		keepBusy(8, time.Nanosecond, read)
		start := time.Now()
		keepBusy(200, time.Nanosecond, read)
		require.Equal(t, time.Second, time.Since(start))
	})
}
