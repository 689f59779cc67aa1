package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster/fakes3"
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
	store := fakes3.New()
	fakes3.Setenv(t)
	var stderr waitWatcher
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stderr.warning.Load() == nil {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		store.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	bucket := fakes3.URL(proxy.Listener.Addr().String(), "wpd")
	for _, args := range [][]string{{"log", "create", "a", "--data-dir", t.TempDir()}, {"verify"}} {
		stderr.warning.Store(nil)
		require.Equal(t, exit.Done, clitest.RunTo(append(args, "--bucket", bucket), io.Discard, &stderr), args)
		require.Contains(t, *stderr.warning.Load(), "SlowDown")
		t.Log(*stderr.warning.Load())
	}
}
