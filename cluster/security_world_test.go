package cluster_test

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const year = 365 * 24 * time.Hour

func newAuthority(t *testing.T) *certs.Authority {
	t.Helper()
	ca, err := certs.NewAuthority(year)
	require.NoError(t, err)
	return ca
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return content
}

// replace changes a file, and waits until running nodes have had time to notice.
func replace(t *testing.T, path string, content []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, content, 0o600))
	time.Sleep(3 * certs.ReloadEvery)
}

// dial connects a client with exactly these options to some nodes.
func dial(t *testing.T, c *testcluster.Cluster, addrs string, opts ...wpd.Option) (*wpd.Client, error) {
	client, err := wpd.Dial(t.Context(), addrs, append(opts, wpd.WithDialer(c.Net.Host("app").Dial))...)
	if err == nil {
		t.Cleanup(func() { _ = client.Close() }) // the test has checked its appends
	}
	return client, err
}

func rootToken(t *testing.T, c *testcluster.Cluster) wpd.Option {
	token := read(t, c.Credential("root.token"))
	return wpd.WithToken(string(token[:len(token)-1]))
}

// appendSteadily appends to a new log until stop is called. stop fails the test if
// any append failed, or if the log does not hold exactly the appended entries.
func appendSteadily(t *testing.T, client *wpd.Client, name string) (stop func()) {
	t.Helper()
	log, err := client.Create(t.Context(), name, wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	running, cancel := context.WithCancel(t.Context())
	var (
		wg       sync.WaitGroup
		appended int
		failure  error
	)
	wg.Go(func() {
		for ; running.Err() == nil && failure == nil; appended++ {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			_, failure = w.AppendAsync(ctx, wpd.Entry{Data: fmt.Append(nil, appended)}).Wait(ctx)
			cancel()
			time.Sleep(200 * time.Millisecond)
		}
	})
	t.Cleanup(wg.Wait)
	return func() {
		t.Helper()
		cancel()
		wg.Wait()
		require.NoError(t, failure)
		require.NoError(t, w.Close())
		found := 0
		for e, err := range log.Read(t.Context(), wpd.Earliest, wpd.Linearizable()) {
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(found), string(e.Data))
			found++
		}
		require.Equal(t, appended, found)
		require.Greater(t, found, 10)
	}
}

// inModes runs each node in the TLS mode that modes has for it when it starts; an
// empty one means no security at all.
func inModes(modes []string) testcluster.Option {
	return testcluster.WithConfig(func(i int, c *node.Config) {
		if c.TLS.Mode = modes[i]; modes[i] == "" {
			c.TLS, c.Auth, c.Cluster.GossipKeyFile = node.TLSConfig{}, node.AuthConfig{}, ""
		}
	})
}
