package blobstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/tamper/fakes3"
)

// changingStore is a store whose settings change while it is used.
type changingStore struct {
	*blobtest.Mem
	versioned, overwrites     atomic.Bool
	suspendsAfter             atomic.Int64 // so many more creates
	testsFail, refusesDeletes atomic.Bool
	testCreates, otherCreates atomic.Int64
}

func (s *changingStore) Create(ctx context.Context, key string, parts [][]byte) error {
	time.Sleep(10 * time.Millisecond)
	if !strings.HasPrefix(key, "probe/") {
		s.otherCreates.Add(1)
	} else if s.testCreates.Add(1); s.testsFail.Load() {
		return fs.ErrPermission
	}
	if s.overwrites.Load() {
		s.Put(key, slices.Concat(parts...))
	} else if err := s.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	if s.versioned.Load() {
		blobstore.ReportVersionIDForTest(ctx, "1")
	}
	if s.suspendsAfter.Add(-1) == 0 {
		s.versioned.Store(false)
		s.overwrites.Store(false)
	}
	return nil
}

func (s *changingStore) Delete(ctx context.Context, key string) error {
	if s.refusesDeletes.Load() {
		return fs.ErrPermission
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

func TestVersioningThatIsSuspendedMeanwhileConfirmsNothing(t *testing.T) {
	for name, creates := range map[string]int64{"before the test": 1, "during the test": 2} {
		t.Run(name, func(t *testing.T) {
			withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
				require.NoError(t, b.Create(t.Context(), "seal", []byte("seal")))
				s.versioned.Store(true)
				s.overwrites.Store(true)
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

// TestSuspendedVersioningOnS3: as on Ceph, older objects keep their version ids, and a deleted key stays taken.
func TestSuspendedVersioningOnS3(t *testing.T) {
	fakes3.Setenv(t)
	store := fakes3.New()
	var deleted sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, wasDeleted := deleted.Load(r.URL.Path)
		switch {
		case r.Method == http.MethodPut && wasDeleted:
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		case r.Method == http.MethodDelete:
			deleted.Store(r.URL.Path, true)
			w.Header().Set("X-Amz-Delete-Marker", "true")
		case r.Method == http.MethodGet && r.URL.Path == "/wal/old":
			w.Header().Set("X-Amz-Version-Id", "1")
		}
		store.ServeHTTP(w, r)
	}))
	defer server.Close()
	options := blobstore.Options{HedgePercent: -1, BackoffMin: time.Millisecond, BackoffMax: time.Millisecond}
	b, err := blobstore.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "wal"), options)
	require.NoError(t, err)
	defer b.Close()
	require.NoError(t, b.Probe(t.Context()))
	for range 2 {
		require.NoError(t, b.Create(t.Context(), "old", []byte("x")))
	}

	require.NoError(t, b.Delete(t.Context(), "old"))
	err = b.Create(t.Context(), "old", []byte("x"))
	require.ErrorContains(t, err, "has had versioning")
	require.NotErrorIs(t, err, fs.ErrExist)
	require.NoError(t, b.Create(t.Context(), "new", []byte("x")))
}

func TestConditionThatHoldsWithVersioningIsTestedOnce(t *testing.T) {
	withProbedBucket(t, func(t *testing.T, b *blobstore.Bucket, s *changingStore) {
		s.versioned.Store(true)
		require.NoError(t, createEachSecond(t.Context(), b, 30*time.Second))
		require.EqualValues(t, 3, s.testCreates.Load())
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

func TestVersioningThatBreaksTheConditionOnS3(t *testing.T) {
	fakes3.Setenv(t)
	for _, loseAnswer := range []bool{false, true} {
		t.Run(fmt.Sprint("lost answer: ", loseAnswer), func(t *testing.T) {
			store := fakes3.NewUnsafe(fakes3.Versioned)
			var versioning atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case !versioning.Load():
					store.Server.ServeHTTP(w, r)
				case loseAnswer && r.Method == http.MethodPut && r.URL.Path == "/wal/seal":
					store.ServeHTTP(httptest.NewRecorder(), r)
					w.WriteHeader(http.StatusBadGateway)
				default:
					store.ServeHTTP(w, r)
				}
			}))
			defer server.Close()
			b, err := blobstore.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "wal"), blobstore.Options{})
			require.NoError(t, err)
			defer b.Close()
			require.NoError(t, b.Probe(t.Context()))
			require.NoError(t, b.Create(t.Context(), "seal", []byte("seal")))

			versioning.Store(true)
			err = b.Create(t.Context(), "seal", []byte("fragment"))
			require.Positive(t, store.Broken())
			requireUnsafe(t, err)
			require.ErrorContains(t, err, "suspend versioning")
			require.ErrorContains(t, b.Probe(t.Context()), "suspend versioning")
		})
	}
}

func TestLastingRefusalsOfACreateAreNamedAtOnce(t *testing.T) {
	for _, c := range []struct {
		status int
		code   string
		want   error
		says   string
	}{
		{http.StatusNotImplemented, "NotImplemented", errors.ErrUnsupported, "If-None-Match"},
		{http.StatusBadRequest, "NotImplemented", errors.ErrUnsupported, "If-None-Match"},
		{http.StatusForbidden, "QuotaExceeded", syscall.EDQUOT, "quota"},
		{http.StatusBadRequest, "XMinioAdminBucketQuotaExceeded", syscall.EDQUOT, "quota"},
		{http.StatusInsufficientStorage, "XMinioStorageFull", syscall.EDQUOT, "full"},
	} {
		t.Run(fmt.Sprint(c.status, c.code), func(t *testing.T) {
			s := newSink(t, "s3")
			var creates atomic.Int64
			s.answer = func(w http.ResponseWriter, r *http.Request) bool {
				switch r.Method {
				case http.MethodPut:
					creates.Add(1)
					s.refuse(w, c.status, c.code)
				case http.MethodGet:
					s.refuse(w, http.StatusNotFound, "NoSuchKey")
				default:
					w.WriteHeader(http.StatusNoContent)
				}
				return true
			}
			err := s.open(t, blobstore.Options{BackoffMin: time.Millisecond}).Probe(t.Context())
			require.ErrorIs(t, err, c.want)
			require.ErrorContains(t, err, c.says)
			require.ErrorContains(t, err, ": 4 attempts")
			require.NotErrorIs(t, err, fs.ErrPermission)
			require.NotErrorIs(t, err, blobstore.ErrUnavailable)
			require.Positive(t, creates.Load())
		})
	}
}
