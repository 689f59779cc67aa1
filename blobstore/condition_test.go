package blobstore_test

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// changingStore is a store whose settings change while it is used.
type changingStore struct {
	*blobtest.Mem
	versioned, overwrites     atomic.Bool
	suspendsAfter             atomic.Int64 // so many more creates
	testsFail, refusesDeletes atomic.Bool
	testCreates, otherCreates atomic.Int64
	suspended                 atomic.Bool
	ceph                      bool // it takes a delete marker for an object
	deleteMarkers             sync.Map
}

func (s *changingStore) Create(ctx context.Context, key string, parts [][]byte) error {
	time.Sleep(10 * time.Millisecond)
	if !strings.HasPrefix(key, "probe/") {
		s.otherCreates.Add(1)
	} else if s.testCreates.Add(1); s.testsFail.Load() {
		return fs.ErrPermission
	}
	if _, marked := s.deleteMarkers.Load(key); marked && s.ceph {
		return fs.ErrExist
	}
	if s.overwrites.Load() {
		s.Put(key, slices.Concat(parts...))
	} else if err := s.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	if s.versioned.Load() {
		blobstore.ReportVersionID(ctx, new("1"))
	}
	if s.suspendsAfter.Add(-1) == 0 {
		s.suspended.Store(true)
		s.versioned.Store(false)
		s.overwrites.Store(false)
	}
	return nil
}

func (s *changingStore) Delete(ctx context.Context, key string) error {
	if s.refusesDeletes.Load() {
		return fs.ErrPermission
	}
	if s.suspended.Load() {
		s.deleteMarkers.Store(key, true)
		blobstore.ReportDeleteMarker(ctx)
	}
	return s.Mem.Delete(ctx, key)
}

// withProbedBucket runs a test on fake time, with a bucket that has passed Probe.
func withProbedBucket(t *testing.T, test func(t *testing.T, b *blobstore.Bucket, s *changingStore)) {
	bubble.Test(t, func(t *testing.T) {
		s := &changingStore{Mem: blobtest.NewMem()}
		b := blobstore.New(s, blobstore.Options{HedgePercent: -1})
		defer b.Close()
		require.NoError(t, b.Probe(t.Context()))
		s.testCreates.Store(0)
		test(t, b, s)
	})
}

func requireUnsafe(t *testing.T, err error) {
	t.Helper()
	require.ErrorAs(t, err, new(*blobstore.ProbeError))
}

// createEachSecond creates objects for that long, and returns the first error.
func createEachSecond(ctx context.Context, b *blobstore.Bucket, span time.Duration) error {
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(time.Second) {
		if err := b.Create(ctx, fmt.Sprint("at/", time.Now().UnixNano()), []byte("x")); err != nil {
			return err
		}
	}
	return nil
}

func TestConditionIsTestedBeforeAVersionedCreateSucceeds(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		s.versioned.Store(true)
		s.overwrites.Store(true)
		var creates sync.WaitGroup
		for i := range 20 {
			creates.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				err := b.Background().Create(t.Context(), fmt.Sprint("key", i), []byte("x"))
				assert.ErrorIs(t, err, blobstore.ErrUnknown)
				assert.ErrorContains(t, err, "suspend versioning")
			})
		}
		creates.Wait()
		requireUnsafe(t, b.CreateFailure())

		s.versioned.Store(false)
		s.overwrites.Store(false)
		time.Sleep(time.Hour)
		err := b.Create(t.Context(), "later", []byte("x"))
		requireUnsafe(t, err)
		require.NotErrorIs(t, err, blobstore.ErrUnknown)
		require.EqualValues(t, 20, s.otherCreates.Load(), "nothing is sent any more")
		require.Empty(t, s.Keys("probe/"))
	})
}

func TestCephIsCaughtIfVersioningIsSuspendedMeanwhile(t *testing.T) {
	for name, creates := range map[string]int64{"before the test": 1, "during the test": 2} {
		t.Run(name, func(t *testing.T) {
			withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
				require.NoError(t, b.Create(t.Context(), "seal", []byte("seal")))
				s.versioned.Store(true)
				s.overwrites.Store(true)
				s.ceph = true
				s.suspendsAfter.Store(creates)
				err := b.Create(t.Context(), "seal", []byte("fragment"))
				stored, _ := s.Object("seal")
				require.Equal(t, "fragment", string(stored))
				require.ErrorIs(t, err, blobstore.ErrUnknown)
				requireUnsafe(t, err)
			})
		})
	}
}

func TestSafeStorePassesIfVersioningIsSuspendedMeanwhile(t *testing.T) {
	for _, refusesDeletes := range []bool{false, true} {
		withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
			s.refusesDeletes.Store(refusesDeletes)
			s.versioned.Store(true)
			s.suspendsAfter.Store(1)
			require.Less(t, timeCreate(t, b, "key"), time.Second)
			require.Positive(t, s.testCreates.Load())
		})
	}
}

func TestConditionThatHoldsWithVersioningIsTestedOnce(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		s.versioned.Store(true)
		require.NoError(t, createEachSecond(t.Context(), b, 30*time.Second))
		require.EqualValues(t, 1+2*64+1, s.testCreates.Load(), "one test")
	})
}

func TestVersionedCreateWaitsWhileTheConditionCannotBeTested(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		s.testsFail.Store(true)
		require.NoError(t, createEachSecond(t.Context(), b, 3*time.Minute), "no create waits for a periodic test")
		require.Positive(t, s.testCreates.Load())

		s.versioned.Store(true)
		created := make(chan error, 1)
		go func() { created <- b.Create(t.Context(), "key", []byte("x")) }()
		time.Sleep(time.Minute)
		require.Empty(t, created)
		require.ErrorContains(t, b.CreateFailure(), "still conditional")
		s.testsFail.Store(false)
		require.NoError(t, <-created)
		require.NoError(t, b.CreateFailure())
	})
}

func TestConditionIsTestedPeriodically(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		time.Sleep(time.Hour)
		require.Zero(t, s.testCreates.Load(), "an idle bucket")
		require.NoError(t, createEachSecond(t.Context(), b, 10*time.Minute))
		require.EqualValues(t, 2*10, s.testCreates.Load())
		require.Empty(t, s.Keys("probe/"))

		s.overwrites.Store(true)
		err := createEachSecond(t.Context(), b, time.Minute+3*time.Second)
		requireUnsafe(t, err)
		require.NotContains(t, err.Error(), "versioning")
	})
}

func TestConditionTestsLeaveOneObjectWhereDeletesAreRefused(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		s.refusesDeletes.Store(true)
		require.NoError(t, createEachSecond(t.Context(), b, 10*time.Minute))
		synctest.Wait()
		require.Len(t, s.Keys("probe/"), 1)
	})
}
