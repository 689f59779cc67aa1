package blobstore_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// unsteadyStore has no bottleneck. It takes a new speed at intervals, and stalls once.
type unsteadyStore struct {
	sink
	seed             uint64
	began            time.Time
	creates, stalled atomic.Uint64
}

func (s *unsteadyStore) Create(ctx context.Context, _ string, parts [][]byte) error {
	const stallFrom, stallTo = 20 * time.Second, 25 * time.Second
	age := time.Since(s.began)
	speed := rand.New(rand.NewPCG(s.seed, uint64(age/time.Second)/(3+s.seed%20)))
	median := time.Duration(5+speed.IntN(396)) * time.Millisecond
	rate := 20*mb + speed.Int64N(80*mb)

	spread := cloudmodel.S3().Create
	drawn := spread.Draw(rand.New(rand.NewPCG(s.creates.Add(1), s.seed)))
	size := blobstore.Size(parts)
	takes := median*drawn/spread.P50 + time.Duration(size*int64(time.Second)/rate)
	if age > stallFrom && age < stallTo {
		s.stalled.Add(1)
		takes += stallTo - age
	}
	storecall.ProgressOf(ctx).Moved(int(size))
	return retry.Sleep(ctx, takes)
}

// The load lasts for several trials. The reference is a local store, which has no link.
func TestUnsteadyStoreGetsNoLimit(t *testing.T) {
	for seed := range uint64(testenv.Pick(testenv.Scale(4, 12), 300)) {
		run := func(local bool) (rate float64) {
			bubble.Test(t, func(t *testing.T) {
				store := &unsteadyStore{seed: seed, began: time.Now()}
				l := &linked{t: t, Bucket: blobstore.NewAt(store, blobstore.Place{Local: local}, blobstore.Options{HedgePercent: 15})}
				rate = keepBusy(12, 90*time.Second, func() int64 {
					require.False(t, limited(link.Of(l).Up), "seed %d", seed)
					return l.create(l.Bucket, mb<<(seed%4))
				})
				require.Positive(t, store.stalled.Load())
			})
			return rate
		}
		require.Greater(t, run(false), 0.9*run(true), "seed %d", seed)
	}
}

func TestLimitLastsAsLongAsTheBottleneck(t *testing.T) {
	for _, rate := range []int64{5 * mb, 12 * mb, 100 * mb} {
		t.Run(fmt.Sprint(rate/mb, " MBps"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				l := newLinked(t, sink{}, steadyS3(), rate, 1)
				up := link.Of(l).Up
				l.awaitLimit(12, l.upload)
				keepBusy(12, 10*time.Second, l.upload)
				for range 100 {
					l.create(l.Bucket, 100_000)
					time.Sleep(time.Minute)
				}
				require.True(t, limited(up), "a light load says nothing about the link")

				l.setRate(0)
				keepBusy(12, 10*time.Second, l.upload)
				require.False(t, limited(up))
				require.False(t, up.State().Full)
			})
		})
	}
}

// withoutProgress is a driver that does not report the progress of its uploads.
type withoutProgress struct{ blobstore.Raw }

func (w withoutProgress) Create(_ context.Context, key string, parts [][]byte) error {
	return w.Raw.Create(context.Background(), key, parts)
}

func TestSlowLinkIsFoundWithoutProgress(t *testing.T) {
	for _, rate := range []int64{5 * mb, 20 * mb} { // the faster one needs a trial
		bubble.Test(t, func(t *testing.T) {
			l := newLinked(t, sink{}, steadyS3(), rate, 1)
			l.Bucket = blobstore.New(withoutProgress{l.link}, blobstore.Options{HedgePercent: -1})
			keepBusy(12, 40*time.Second, l.upload)
			require.True(t, limited(link.Of(l).Up), "%d MB/s", rate/mb)
			require.Zero(t, link.Of(l).Up.State().Moved)
		})
	}
}

func TestVerySlowLinkIsFoundBeforeAnUploadEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLinked(t, sink{}, steadyS3(), 1*mb, 1)
		var limit atomic.Int64
		time.AfterFunc(4*time.Second, func() { limit.Store(link.Of(l).Up.Bytes()) })
		keepBusy(3, time.Nanosecond, l.upload)
		require.Positive(t, limit.Load())
		require.Less(t, limit.Load(), int64(mb))
	})
}
