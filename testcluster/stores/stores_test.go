package stores_test

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/stores"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestServers: a bucket of each server can be used, is a new one each time, and is
// gone while the server is.
func TestServers(t *testing.T) {
	for _, kind := range stores.Kinds {
		t.Run(string(kind), func(t *testing.T) {
			s := stores.Start(t, kind)
			s.Setenv(t)
			require.Equal(t, kind, s.Kind())
			open := func(url string) *blobstore.Bucket {
				b, err := drivers.Open(t.Context(), url, blobstore.Options{MaxAttempts: 1})
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, b.Close()) })
				return b
			}
			url := s.URL(t)
			b := open(url)
			require.NoError(t, b.Create(t.Context(), "a/b", []byte("body")))
			body, _, err := b.ReadRange(t.Context(), "a/b", 0, 10)
			require.NoError(t, err)
			require.Equal(t, "body", string(body))
			_, _, err = open(s.URL(t)).ReadRange(t.Context(), "a/b", 0, 10)
			require.ErrorIs(t, err, fs.ErrNotExist, "another bucket")

			s.Stop()
			s.Stop()
			_, err = net.Dial("tcp", s.Addr())
			require.Error(t, err)
			at := s.Addr()
			s.Restart(t)
			require.Equal(t, at, s.Addr())
			if kind == stores.S3 {
				back, err := s.TakeAway(url)
				require.NoError(t, err)
				_, _, err = open(url).ReadRange(t.Context(), "a/b", 0, 10)
				require.ErrorContains(t, err, "the bucket does not exist")
				require.NoError(t, back())
				_, _, err = open(url).ReadRange(t.Context(), "a/b", 0, 10)
				require.NoError(t, err)
			}
			require.NoError(t, open(s.URL(t)).Create(t.Context(), "a/b", []byte("body")))
		})
	}
}

// verdict is a test that may skip and fail, and tells of it.
type verdict struct {
	testing.TB
	skipped, failed string
}

func (v *verdict) Skip(args ...any) {
	v.skipped = fmt.Sprint(args...)
	runtime.Goexit()
}

func (v *verdict) Fatal(args ...any) {
	v.failed = fmt.Sprint(args...)
	runtime.Goexit()
}

// start starts a server that does not start, and returns what the test is told.
func start(t *testing.T, kind stores.Kind) *verdict {
	v := &verdict{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		stores.Start(v, kind)
	}()
	<-done
	return v
}

// TestLevel: the quick tests use an installed server only if the environment asks for it.
func TestLevel(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WPD_TEST_STORES_DIR", dir)
	for _, name := range []string{"WPD_TEST_FULL", "WPD_FIGURES", "WPD_TEST_STORES", "WPD_TEST_S3"} {
		t.Setenv(name, "")
	}
	path := regexp.MustCompile(`stat (.*): no such file`).FindStringSubmatch(start(t, stores.S3).skipped)
	require.NotNil(t, path)
	require.NoError(t, os.MkdirAll(path[1], 0o755))

	require.False(t, stores.Installed(stores.S3))
	require.Contains(t, start(t, stores.S3).skipped, "runs with WPD_TEST_FULL=1")
	for name, value := range map[string]string{"WPD_TEST_FULL": "1", "WPD_FIGURES": "file", "WPD_TEST_STORES": "required"} {
		t.Setenv(name, value)
		require.True(t, stores.Installed(stores.S3), name)
		t.Setenv(name, "")
	}
}

// TestMissing: what is not installed is said to be missing, with the way to get
// it; where it is required, that is a failure.
func TestMissing(t *testing.T) {
	t.Setenv("WPD_TEST_STORES_DIR", t.TempDir())
	t.Setenv("WPD_TEST_S3", "")
	start := func(kind stores.Kind) *verdict { return start(t, kind) }
	for kind, name := range map[stores.Kind]string{stores.S3: "versitygw", stores.Azure: "azurite", stores.GCS: "fake-gcs-server"} {
		t.Setenv("WPD_TEST_STORES", "")
		v := start(kind)
		require.Empty(t, v.failed)
		require.Contains(t, v.skipped, name)
		require.Contains(t, v.skipped, "make test-stores")
		t.Setenv("WPD_TEST_STORES", "required")
		v = start(kind)
		require.Empty(t, v.skipped)
		require.Contains(t, v.failed, "make test-stores")
	}
	require.Contains(t, start("ftp").failed, `no kind "ftp"`)
	t.Setenv("WPD_TEST_STORES", "off")
	require.Contains(t, start(stores.S3).skipped, "WPD_TEST_STORES=off")

	t.Setenv("WPD_TEST_STORES", "")
	t.Setenv("WPD_TEST_S3", "minio")
	t.Setenv("PATH", t.TempDir())
	require.Contains(t, start(stores.S3).skipped, "minio, the s3:// server of the tests by WPD_TEST_S3, is to be installed by you")
	t.Setenv("WPD_TEST_S3", "ceph")
	require.Contains(t, start(stores.S3).failed, "WPD_TEST_S3=ceph: no such server: want versitygw or minio")
	require.Contains(t, start(stores.GCS).skipped, "fake-gcs-server", "it is about S3 only")
}
