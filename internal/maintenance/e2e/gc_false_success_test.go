package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

// pretender is an S3 that answers the first PUT of some keys with 200, and stores nothing.
type pretender struct {
	http.Handler
	folder string
	etag   bool // the response is that of a real success

	on           atomic.Bool
	seen         sync.Map
	hits, resent atomic.Int32
}

func (p *pretender) drops(r *http.Request) bool {
	if !p.on.Load() || r.Method != http.MethodPut || !strings.HasPrefix(r.URL.Path, "/bucket/"+p.folder) {
		return false
	}
	_, again := p.seen.LoadOrStore(r.URL.Path, true)
	if again {
		p.resent.Add(1)
	}
	return !again
}

func (p *pretender) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !p.drops(r) {
		p.Handler.ServeHTTP(w, r)
		return
	}
	p.hits.Add(1)
	_, _ = io.Copy(io.Discard, r.Body)
	if p.etag {
		w.Header().Set("ETag", `"1"`)
		return
	}
	_, _ = io.WriteString(w, "<Error><Code>InternalError</Code></Error>")
}

func TestFalseSuccessLosesNothing(t *testing.T) {
	for name, store := range map[string]*pretender{
		"fragments":          {folder: "chains/"},
		"packs":              {folder: "packs/"},
		"indexes":            {folder: "index/"},
		"checkpoints":        {folder: "checkpoint"},
		"packs with an ETag": {folder: "packs/", etag: true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			store.Handler = fakes3.New()
			server := httptest.NewServer(store)
			defer server.Close()
			fakes3.Setenv(t)
			cfg := node.Config{Bucket: fakes3.URL(server.Listener.Addr().String(), "bucket"), DataDir: t.TempDir(), NoSync: true}
			cfg.GC.Interval = -1
			n, err := node.Open(ctx, cfg)
			require.NoError(t, err)
			log, err := n.Client().Create(ctx, "orders", wpd.LogConfig{})
			require.NoError(t, err)
			w, err := log.Writer(ctx)
			require.NoError(t, err)

			store.on.Store(true)
			var want, got []string
			for i := range 6 {
				want = append(want, fmt.Sprint("order ", i))
				_, err := w.Append(ctx, []byte(want[i]))
				require.NoError(t, err)
			}
			_, err = n.Client().RunGC(ctx)
			if store.etag {
				require.ErrorContains(t, err, "the originals are kept")
			} else {
				require.NoError(t, err)
				require.Positive(t, store.resent.Load())
			}
			require.Positive(t, store.hits.Load())
			require.NoError(t, n.Close())
			store.on.Store(false)

			n, err = node.Open(ctx, cfg) // with empty caches
			require.NoError(t, err)
			defer func() { require.NoError(t, n.Close()) }()
			log, err = n.Client().Log(ctx, "orders")
			require.NoError(t, err)
			for e, err := range log.Read(ctx, wpd.Earliest) {
				require.NoError(t, err)
				got = append(got, string(e.Data))
			}
			require.Equal(t, want, got)
			_, err = n.Client().RunGC(ctx)
			require.NoError(t, err)
		})
	}
}
