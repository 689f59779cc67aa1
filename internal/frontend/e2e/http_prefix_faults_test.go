package e2e

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

// scriptedPrefix is a prefix whose page number n has the LSNs 2n+1 and 2n+2 of one log, and begins at the position "pN".
type scriptedPrefix struct {
	data     []byte            // of each entry
	fault    func(n int) error // what comes in place of a page; may return nil
	notices  api.PrefixPage    // of the first page
	empty    bool              // the pages have no entries
	releases atomic.Int64
}

func (p *scriptedPrefix) ReadPrefix(_ context.Context, r api.PrefixRequest) (api.PrefixStream, error) {
	s := &scriptedStream{prefix: p}
	if r.From == "" {
		return s, nil
	}
	_, err := fmt.Sscanf(r.From, "p%d", &s.next)
	return s, err
}

type scriptedStream struct {
	prefix *scriptedPrefix
	next   int
}

func (s *scriptedStream) Next(context.Context) (api.PrefixPage, error) {
	if err := s.prefix.fault(s.next); err != nil {
		return api.PrefixPage{}, err
	}
	entry := fragment.Entry{Data: s.prefix.data}
	first := fragment.LSN(2*s.next + 1)
	s.next++
	run := api.PrefixRun{Name: "a", Log: 1, Entries: []api.Match{{Entry: entry, LSN: first}, {Entry: entry, LSN: first + 1}}}
	var page api.PrefixPage
	if first == 1 {
		page = s.prefix.notices
	}
	page.Position = s.Position()
	if !s.prefix.empty {
		page.Runs = []api.PrefixRun{run}
	}
	return page, nil
}

func (s *scriptedStream) Position() string { return fmt.Sprint("p", s.next) }
func (s *scriptedStream) Release()         { s.prefix.releases.Add(1) }
func (s *scriptedStream) Close() error     { return nil }

// serve returns a function that begins a read of the prefix, and checks its status.
func (p *scriptedPrefix) serve(t *testing.T) func(code int, query, lastEventID string) *http.Response {
	s := httpapi.New(t.Context(), auth.NewMux(nil), httpapi.Config{
		Ready: func(context.Context) error { return nil }, Requests: 10, Logger: slog.Default(),
		BodyBytes: 16 << 20, ResponseBytes: 16 << 20, FetchBytes: 16 << 20,
	})
	s.HandlePrefixes(p)
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return func(code int, query, lastEventID string) *http.Response {
		r, err := http.NewRequestWithContext(t.Context(), "GET", server.URL+"/v1/entries?prefix=a&"+query, nil)
		require.NoError(t, err)
		r.Header.Set("Accept-Encoding", "identity")
		if strings.Contains(query, "live=sse") {
			r.Header.Set("Accept", "text/event-stream")
			r.Header.Set("Last-Event-ID", lastEventID)
		}
		response, err := server.Client().Do(r)
		require.NoError(t, err)
		t.Cleanup(func() { _ = response.Body.Close() })
		require.Equal(t, code, response.StatusCode)
		return response
	}
}

func faultAt(page int, err error) func(int) error {
	return func(n int) error {
		if n == page {
			return err
		}
		return nil
	}
}

// allEvents returns the name, LSN and id of each event of a stream, and its last event.
func allEvents(t *testing.T, response *http.Response) (all []string, last sentEvent) {
	events := eventsOf(t, response)
	for e, ok := events.next(); ok; e, ok = events.next() {
		all = append(all, fmt.Sprintf("%s/%d/%s", e.name, e.LSN, e.id))
		last = e
	}
	return all, last
}

func TestPrefixTellsEachNoticeOnceWithItsPosition(t *testing.T) {
	trimmed := []api.PrefixTrim{{Name: "c", Log: 3, From: 4, To: 6}, {Name: "d", Log: 4, To: 9}}
	for want, notices := range map[string]api.PrefixPage{
		`"missed_deletions":["a"]`:                {MissedDeletions: []string{"a"}},
		`"deleted_logs":[{"log":"b","log_id":2}]`: {DeletedLogs: []api.DeletedLog{{Name: "b", Log: 2}}},
		`"may_have_missed":true`:                  {MayHaveMissed: true},
		`"may_repeat":["a"]`:                      {MayRepeat: []string{"a"}},

		`"trimmed":[{"log":"c","log_id":3,"from_lsn":4,"to_lsn":6},{"log":"d","log_id":4,"to_lsn":9}]`: {Trimmed: trimmed},
	} {
		// Without entries, only the notice keeps the error from being the response's status.
		for _, empty := range []bool{false, true} {
			gap := &api.PrefixTrimError{Trim: trimmed[0], Position: "p4"}
			get := (&scriptedPrefix{fault: faultAt(3, gap), notices: notices, empty: empty}).serve(t)
			for _, query := range []string{"", "follow"} {
				text, err := io.ReadAll(get(200, query, "").Body)
				require.ErrorIs(t, err, io.ErrUnexpectedEOF)
				require.Equal(t, 1, strings.Count(string(text), want), string(text))
				before, _, _ := strings.Cut(string(text), want)
				require.LessOrEqual(t, len(regexp.MustCompile(`"position":"p[1-9]`).FindAllString(before, -1)), 1, string(text))
			}
		}
	}
}

func TestPrefixResponseHoldsFewNotices(t *testing.T) {
	notices := api.PrefixPage{DeletedLogs: make([]api.DeletedLog, 2000)}
	get := (&scriptedPrefix{fault: faultAt(1, api.ErrInvalid), notices: notices, empty: true}).serve(t)
	text, err := io.ReadAll(get(200, "", "").Body)
	require.NoError(t, err)
	require.Equal(t, "p1", prefixLines(t, string(text))[0].Position)
}

func TestPrefixGapOverHTTP(t *testing.T) {
	loss := &api.PrefixLossError{Name: "a", Position: "p2", Loss: &api.DataLossError{From: 3, To: 5, Err: io.ErrUnexpectedEOF}}
	trim := &api.PrefixTrimError{Trim: api.PrefixTrim{Name: "a", Log: 1, From: 3, To: 5}, Position: "p2"}
	for gap, says := range map[error]string{
		loss: loss.Error(),
		trim: trim.Error() + "; strict=false goes on after all trimmed entries, and lists them",
	} {
		get := (&scriptedPrefix{fault: faultAt(1, gap)}).serve(t)

		text, err := io.ReadAll(get(200, "", "").Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "the response must not look complete")
		require.Equal(t, []prefixLine{
			{Log: "a", LogID: 1, LSN: 1},
			{Log: "a", LogID: 1, LSN: 2},
			{Position: "p1"},
			{Error: says, Status: 410, Resume: "p2"},
		}, prefixLines(t, string(text)))
		require.Equal(t, "p2", get(410, "from=p1", "").Header.Get("Stream-Next-Offset"))

		events, failure := allEvents(t, get(200, "live=sse", ""))
		require.Equal(t, []string{"position/0/p0", "/1/", "/2/", "position/0/p1", "position/0/p1", "error/0/p1.410"}, events)
		require.Equal(t, "p2", failure.Resume)
		get(410, "live=sse", failure.id) // an EventSource stops here

		_, failure = allEvents(t, get(200, "live=sse", "p1"))
		require.Equal(t, "p2", failure.Resume, "a client that has missed the error gets it again")
	}
}

func TestPrefixFollowerWaitsThroughAnOutage(t *testing.T) {
	var outages atomic.Int64
	get := (&scriptedPrefix{fault: func(n int) error {
		if n == 1 && outages.Add(1) == 1 {
			return api.ErrUnavailable
		}
		return faultAt(2, &api.BusyError{What: "memory is short"})(n)
	}}).serve(t)
	events, _ := allEvents(t, get(200, "live=sse", ""))
	require.EqualValues(t, 2, outages.Load())
	require.Equal(t, []string{"position/0/p0", "/1/", "/2/", "position/0/p1", "/3/", "/4/", "position/0/p2", "position/0/p2"}, events,
		"a temporary error is no error event, so the client reconnects")
	require.NotEmpty(t, get(503, "from=p2", "").Header.Get("Retry-After"))
}

func TestStalledPrefixFollowerReleasesItsStream(t *testing.T) {
	p := &scriptedPrefix{data: []byte(strings.Repeat("x", 30_000)), fault: func(int) error { return nil }}
	events := eventsOf(t, p.serve(t)(200, "live=sse", ""))
	require.Eventually(t, func() bool { return p.releases.Load() > 0 }, 50*time.Second, 10*time.Millisecond)
	for lsn := fragment.LSN(1); lsn <= 400; lsn++ {
		_, e := events.until("")
		require.Equal(t, lsn, e.LSN)
	}
}
