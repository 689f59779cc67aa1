package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// waitWatcher is a stderr that notices the warning about a long wait.
type waitWatcher struct{ warning atomic.Pointer[string] }

func (w *waitWatcher) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte("warning: waiting for the store")) {
		line := string(p)
		w.warning.Store(&line)
	}
	return len(p), nil
}

// TestLongWaitIsShown has the store throttle until the command has said so. The first command runs a node in
// its process, and the second opens the bucket itself.
func TestLongWaitIsShown(t *testing.T) {
	store := clitest.NewS3(t)
	for _, kv := range append(store.Env(), "AWS_RESPONSE_CHECKSUM_VALIDATION=when_required") {
		key, value, _ := strings.Cut(kv, "=")
		t.Setenv(key, value)
	}
	var stderr waitWatcher
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stderr.warning.Load() == nil {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		store.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	bucket := strings.ReplaceAll(store.BucketURL(), store.URL, proxy.URL)
	for _, args := range [][]string{{"log", "create", "a", "--data-dir", t.TempDir()}, {"verify"}} {
		stderr.warning.Store(nil)
		require.Equal(t, exit.Done, clitest.RunTo(append(args, "--bucket", bucket), io.Discard, &stderr), args)
		require.Contains(t, *stderr.warning.Load(), "SlowDown")
		t.Log(*stderr.warning.Load())
	}
}
