package drivers_test

import (
	"errors"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/fakes3"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// TestProbeServers: a probe finds the servers that get conditions wrong, always
// or only under a race, and is content with those that don't.
func TestProbeServers(t *testing.T) {
	for _, flaw := range []fakes3.Flaw{fakes3.Ignores, fakes3.Races} {
		t.Run(string(flaw), func(t *testing.T) {
			u := fakes3.NewUnsafe(flaw)
			h := httptest.NewServer(u)
			defer h.Close()
			b := (server{url: fakes3.URL(h.Listener.Addr().String(), "bucket"), env: fakeServer(t).env}).open(t, "", blobstore.Options{})
			err := b.Probe(t.Context())
			_, broken := errors.AsType[*blobstore.ProbeError](err)
			require.True(t, broken, "%v", err)
			require.Positive(t, u.Broken())
		})
	}
	t.Run("file", func(t *testing.T) {
		b, err := drivers.Open(t.Context(), "file://"+t.TempDir(), blobstore.Options{})
		require.NoError(t, err)
		defer b.Close()
		require.NoError(t, b.Probe(t.Context()))
	})
	onServers(t, func(t *testing.T, s server) {
		b := s.open(t, s.addr, blobstore.Options{})
		require.NoError(t, b.Probe(t.Context()))
		for key, err := range b.List(t.Context(), "", "") {
			t.Errorf("left %s, %v", key, err)
		}
	})
}

// TestProbeLine: a probe is sure of a store whose requests take their time, a third of
// which fail.
func TestProbeLine(t *testing.T) {
	s := realServer(t, stores.S3)
	p := s.proxy(t)
	rule := p.Add(tamper.Fault{Do: tamper.Refuse, Status: 500, Chance: 0.3})
	p.SetLine(tamper.Line{Latency: 5 * time.Millisecond, Jitter: 5 * time.Millisecond})
	b := s.open(t, p.Addr(), blobstore.Options{MaxAttempts: 20, BackoffMin: time.Millisecond})
	for range 5 {
		require.NoError(t, b.Probe(t.Context()))
	}
	require.Positive(t, rule.Count().Hits)
}
