package drivers_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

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
	b, err := drivers.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "wal"), options)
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
			b, err := drivers.Open(t.Context(), fakes3.URL(server.Listener.Addr().String(), "wal"), blobstore.Options{})
			require.NoError(t, err)
			defer b.Close()
			require.NoError(t, b.Probe(t.Context()))
			require.NoError(t, b.Create(t.Context(), "seal", []byte("seal")))

			versioning.Store(true)
			err = b.Create(t.Context(), "seal", []byte("fragment"))
			require.Positive(t, store.Broken())
			require.ErrorAs(t, err, new(*blobstore.ProbeError))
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
