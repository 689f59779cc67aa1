package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// TestUnsafeBucket: a node refuses a bucket that breaks a promise before it does
// anything, unless it is told in so many words to take it; then it warns.
func TestUnsafeBucket(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	safe := httptest.NewServer(fakes3.New())
	defer safe.Close()
	for _, flaw := range []fakes3.Flaw{fakes3.Ignores, fakes3.Races, ""} {
		t.Run(string(flaw), func(t *testing.T) {
			addr, broken := safe.Listener.Addr().String(), func() int { return 0 }
			if flaw != "" {
				u := fakes3.NewUnsafe(flaw)
				h := httptest.NewServer(u)
				defer h.Close()
				addr, broken = h.Listener.Addr().String(), u.Broken
			}
			dir := filepath.Join(t.TempDir(), "node")
			var log lockedBuffer
			c := node.Config{Bucket: fakes3.URL(addr, "wpd"), DataDir: dir, Logger: slog.New(slog.NewTextHandler(&log, nil))}
			if flaw != "" {
				_, err := node.Open(t.Context(), c)
				var e *node.UnsafeBucketError
				require.ErrorAs(t, err, &e)
				require.Contains(t, e.URL, "s3://wpd")
				require.NotEmpty(t, e.Err.Promise)
				require.NoDirExists(t, dir)
				require.Positive(t, broken())
			}
			for accept := range 2 {
				c.UnsafeBucket = flaw != "" || accept == 1
				n, err := node.Open(t.Context(), c)
				require.NoError(t, err)
				require.NoError(t, n.Close())
			}
			require.Equal(t, map[bool]int{true: 2, false: 0}[flaw != ""], strings.Count(log.String(), "UNSAFE BUCKET"), log.String())
			require.Equal(t, flaw == "", strings.Contains(log.String(), "has shown no flaw"), log.String())
		})
	}
}

// TestUnsafeVerdictIsKept: a store that got a race wrong once is refused when it happens to
// pass, also with a new data directory, until the verdict is deleted.
func TestUnsafeVerdictIsKept(t *testing.T) {
	fakes3.Setenv(t)
	store := fakes3.NewUnsafe(fakes3.Races)
	var lucky atomic.Bool
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if lucky.Load() {
			store.Server.ServeHTTP(w, r)
		} else {
			store.ServeHTTP(w, r)
		}
	}))
	defer h.Close()
	url := fakes3.URL(h.Listener.Addr().String(), "wpd")
	for _, want := range []string{"(recorded in the object probe/unsafe", "an earlier check recorded this"} {
		_, err := node.Open(t.Context(), node.Config{Bucket: url, DataDir: t.TempDir()})
		require.ErrorAs(t, err, new(*node.UnsafeBucketError))
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "of several conditional creates")
		require.ErrorContains(t, err, "--clear-verdict")
		lucky.Store(true)
	}
	require.Positive(t, store.Broken())

	var log lockedBuffer
	c := node.Config{Bucket: url, DataDir: t.TempDir(), UnsafeBucket: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.Contains(t, log.String(), "UNSAFE BUCKET")

	source, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
	require.NoError(t, err)
	target := fakes3.URL(h.Listener.Addr().String(), "backup")
	for _, passes := range []bool{false, true} {
		lucky.Store(passes)
		_, err = node.Backup(t.Context(), source, node.BackupConfig{To: target})
		require.ErrorAs(t, err, new(*blobstore.ProbeError), "a backup's target")
	}
	require.NoError(t, source.Close())

	b, err := drivers.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer b.Close()
	require.NoError(t, b.Delete(t.Context(), "probe/unsafe"))
	c.UnsafeBucket = false
	n, err = node.Open(t.Context(), c)
	require.NoError(t, err)
	require.NoError(t, n.Close())
}

func TestNodeStopsAcknowledgingWhenVersioningBreaksTheCondition(t *testing.T) {
	fakes3.Setenv(t)
	for _, stateless := range []bool{false, true} {
		t.Run(fmt.Sprint("stateless: ", stateless), func(t *testing.T) {
			store := fakes3.NewUnsafe(fakes3.Versioned)
			var versioning atomic.Bool
			h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if versioning.Load() {
					store.ServeHTTP(w, r)
				} else {
					store.Server.ServeHTTP(w, r)
				}
			}))
			defer h.Close()
			c := node.Config{Bucket: fakes3.URL(h.Listener.Addr().String(), "wpd"), Stateless: stateless}
			if !stateless {
				c.DataDir = t.TempDir()
			}
			n, err := node.Open(t.Context(), c)
			require.NoError(t, err)
			appendAt := func(ctx context.Context, tail wpd.LSN, data string) error {
				a := wpd.Conditional{Entries: []wpd.Entry{{Data: []byte(data)}}, IfTail: tail, ID: data, Create: &wpd.LogConfig{}}
				_, err := n.Client().AppendIf(ctx, "orders", a)
				return err
			}
			require.NoError(t, appendAt(t.Context(), 1, "first"))

			versioning.Store(true)
			ctx, cancel := context.WithCancel(t.Context())
			appended := make(chan error, 1)
			go func() { appended <- appendAt(ctx, 2, "second") }()
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				assert.ErrorContains(c, n.Ready(t.Context()), "suspend versioning")
			}, time.Minute, 10*time.Millisecond)
			require.Positive(t, store.Broken())
			cancel()
			require.Error(t, <-appended)
			_ = n.Close() // it cannot seal its chain

			versioning.Store(false)
			n, err = node.Open(t.Context(), c)
			require.NoError(t, err)
			defer n.Close()
			require.NoError(t, appendAt(t.Context(), 2, "second"), "a repeat settles the outcome")
			require.NoError(t, appendAt(t.Context(), 3, "third"))
		})
	}
}
