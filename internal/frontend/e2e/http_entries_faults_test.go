package e2e

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// faultyLogs serves the log "a" of a node, with a loss that a test chooses.
type faultyLogs struct {
	httpapi.Logs
	a     *linesAPI
	lost  fragment.LSN // the first of ten lost entries, at the start of a slice; 0: none
	reads atomic.Int64
	tls   bool

	expired fragment.LSN // a tombstone that expires when a read gets to it, at the start of a slice; 0: none
}

func (l *faultyLogs) Find(context.Context, string, bool) (streams.Log, error) {
	return streams.Log{ID: l.a.log.ID(), First: 1, Level: fsm.FeatureLevel}, nil
}

func (l *faultyLogs) Do(ctx context.Context, r streams.Request) (streams.Result, error) {
	return l.a.Logs().Streams().Do(ctx, r)
}

func (l *faultyLogs) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	l.reads.Add(1)
	s, err := l.a.Logs().Read(ctx, r)
	return losingStream{s, l.lost, l.expired}, err
}

type losingStream struct {
	api.Stream
	lost, expired fragment.LSN
}

func (s losingStream) Next(ctx context.Context) (api.Chunk, error) {
	if s.Position() == s.lost {
		return api.Chunk{}, &api.DataLossError{From: s.lost, To: s.lost + 10, Err: io.ErrUnexpectedEOF}
	}
	c, err := s.Stream.Next(ctx)
	if c.From == s.expired {
		c.Cleaned = api.CleanedPart{To: c.To, DroppedTombstone: s.expired}
	}
	return c, err
}

// serve returns a function that makes a request of /v1/entries/a, and reads what it can of the response.
func (l *faultyLogs) serve(t *testing.T, responseBytes int64) func(method, query, body string) (int, string, error) {
	s := httpapi.New(t.Context(), auth.NewMux(nil), httpapi.Config{
		Logs: l, Ready: func(context.Context) error { return nil }, Requests: 10, Logger: slog.Default(),
		BodyBytes: 16 << 20, ResponseBytes: responseBytes, FetchBytes: 16 << 20,
	})
	s.HandleLogs(l.a.Client().Service())
	server := httptest.NewUnstartedServer(s)
	if l.tls {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	return func(method, query, body string) (int, string, error) {
		r, err := http.NewRequestWithContext(t.Context(), method, server.URL+"/v1/entries/a?"+query, strings.NewReader(body))
		require.NoError(t, err)
		response, err := server.Client().Do(r)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		return response.StatusCode, string(text), err
	}
}

func TestEntriesWithLittleMemory(t *testing.T) {
	l := &faultyLogs{a: newLinesAPI(t, node.Config{})}
	small, large := `{"data":"`+strings.Repeat("x", 3000)+`"}`+"\n", `{"data":"`+strings.Repeat(`\u0001`, 100_000)+`"}`+"\n"
	l.a.want(200, "POST", "entries/a", strings.Repeat(small, 100)+large+strings.Repeat(small, 100))
	do := l.serve(t, 64<<10)
	for _, query := range []string{"", "limit=150", "limit=70&where=" + url.QueryEscape("lsn % 2 == 1")} {
		want, _ := l.a.want(200, "GET", "entries/a?"+query, "")
		l.reads.Store(0)
		code, got, err := do("GET", query, "")
		require.NoError(t, err)
		require.Equal(t, 200, code)
		require.Equal(t, values(t, want, "lsn"), values(t, got, "lsn"), query)
		require.Greater(t, l.reads.Load(), int64(3), "it was sent in small parts")
	}
}

func TestEntriesLoss(t *testing.T) {
	l := &faultyLogs{a: newLinesAPI(t, node.Config{}), lost: 3}
	l.a.want(200, "POST", "entries/a", numbered(1, 2))
	l.a.want(200, "POST", "entries/a", numbered(3, 20))
	for _, l.tls = range []bool{false, true} {
		do := l.serve(t, 64<<20)
		_, text, err := do("GET", "", "")
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "the response must not look complete")
		require.Equal(t, "1 2 <nil>", values(t, text, "lsn"))
		require.Contains(t, text, `"status":410,"next_lsn":13}`)
		code, text, _ := do("GET", "from=3", "")
		require.Equal(t, 410, code)
		require.Contains(t, text, httpapi.Offset(13))
	}
}
