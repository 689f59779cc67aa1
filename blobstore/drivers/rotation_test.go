package drivers_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
)

// TestS3CredentialsFileReplaced: package cloudcreds tests the other cases, on fake time.
func TestS3CredentialsFileReplaced(t *testing.T) {
	s := newSink(t, "s3")
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	write := func(id string) {
		require.NoError(t, os.WriteFile(file, []byte("[default]\naws_access_key_id = "+id+"\naws_secret_access_key = s\n"), 0o600))
	}
	var sawNew, takesNew atomic.Bool
	s.answer = func(w http.ResponseWriter, r *http.Request) bool {
		isNew := strings.Contains(r.Header.Get("Authorization"), "Credential=NEW/")
		if isNew {
			sawNew.Store(true)
		}
		if isNew == takesNew.Load() {
			return false
		}
		s.refuse(w, http.StatusForbidden, "InvalidAccessKeyId")
		return true
	}
	write("OLD")
	b := s.open(t, blobstore.Options{})
	create := func() {
		require.NoError(t, b.Raw().Create(t.Context(), "k", [][]byte{[]byte("two "), []byte("parts")}))
		data, _, err := b.Raw().ReadRange(t.Context(), "k", 0, 100)
		require.NoError(t, err)
		require.Equal(t, "two parts", string(data))
		require.NoError(t, b.Raw().Delete(t.Context(), "k"))
	}
	write("NEW")
	for deadline := time.Now().Add(time.Minute); !sawNew.Load(); time.Sleep(50 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "the file is not read again")
		create()
	}
	takesNew.Store(true) // and no longer the old key
	create()
}

func TestGCSKeyFileReplaced(t *testing.T) {
	var authorization atomic.Value
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		authorization.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusNoContent)
	}))
	defer s.Close()
	serviceAccount(t, "NEW")
	newKey, err := os.ReadFile(os.Getenv("GOOGLE_APPLICATION_CREDENTIALS"))
	require.NoError(t, err)
	serviceAccount(t, "OLD")
	file := os.Getenv("GOOGLE_APPLICATION_CREDENTIALS")
	var log strings.Builder // written only by the requests of this goroutine
	b, err := drivers.Open(t.Context(), "gs://bucket", blobstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	defer b.Close()
	drivers.GoogleForTest(b, s)
	sendUntil := func(done func() bool) {
		for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
			require.True(t, time.Now().Before(deadline), "the file is not read again")
			require.NoError(t, b.Raw().Delete(t.Context(), "k"))
		}
	}

	require.NoError(t, os.WriteFile(file, newKey[:len(newKey)/2], 0o600))
	sendUntil(func() bool { return strings.Contains(log.String(), "the previous ones stay in use") })
	require.Equal(t, "Bearer OLD", authorization.Load())
	require.NoError(t, os.WriteFile(file, newKey, 0o600))
	sendUntil(func() bool { return authorization.Load() == "Bearer NEW" })
}
