package e2e

import (
	"bufio"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/node"
)

// stream is a JSON stream at a node's HTTP API.
type stream struct {
	t      *testing.T
	url    string
	client *http.Client
}

func newStream(t *testing.T) *stream {
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://", HTTPListen: "127.0.0.1:0", HTTPAPI: node.HTTPAPIConfig{Enabled: true}})
	require.NoError(t, err)
	s := &stream{t, "http://" + n.HTTPAddr().String() + "/v1/stream/s", &http.Client{Transport: &http.Transport{}}}
	t.Cleanup(func() {
		s.client.CloseIdleConnections()
		require.NoError(t, n.Close())
	})
	s.want(201, "PUT", "", "")
	return s
}

// offset returns that of a position in a stream with entries, which are all on one chain.
func (s *stream) offset(next fragment.LSN) string {
	h, _ := s.want(200, "HEAD", "", "")
	return httpapi.Offset(next) + h.Get("Stream-Next-Offset")[len(httpapi.Offset(1)):]
}

func (s *stream) do(method, query, body string, headers ...string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url+"?"+query, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	return s.client.Do(r)
}

func (s *stream) want(code int, method, query, body string, headers ...string) (http.Header, string) {
	s.t.Helper()
	resp, err := s.do(method, query, body, headers...)
	require.NoError(s.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(s.t, err)
	require.Equal(s.t, code, resp.StatusCode, "%.300s", text)
	return resp.Header, string(text)
}

func query(expression string, from fragment.LSN) string {
	return "where=" + url.QueryEscape(expression) + "&offset=" + httpapi.Offset(from)
}

func TestHTTPCatchUp(t *testing.T) {
	s := newStream(t)
	for wrong, want := range map[string]string{"where=size+%3E": "line 1, column 7", "where=": "empty", "where=true&where=true": "2 times"} {
		for _, live := range []string{"", "&offset=now&live=sse", "&offset=now&live=long-poll"} {
			_, text := s.want(400, "GET", wrong+live, "")
			require.Contains(t, text, want)
		}
	}
	s.want(204, "POST", "", `[{"n":1},{"n":2},{},{"n":3},{"n":0}]`)
	h, body := s.want(200, "GET", query("json.n > 1", 1), "")
	require.Equal(t, `[{"n":2},{"n":3}]`, body)
	require.Equal(t, s.offset(6), h.Get("Stream-Next-Offset"))
	require.Equal(t, "true", h.Get("Stream-Up-To-Date"))
	require.Equal(t, "private, no-cache", h.Get("Cache-Control"))
	require.JSONEq(t, `{"scanned":5,"matched":2,"missingField":1,"notJson":0,"failed":0}`, h.Get("Filter-Counts"))
	require.Empty(t, h.Values("Filter-Warnings"))
	warned, _ := s.want(200, "GET", query(`json.n == "2"`, 1), "")
	require.JSONEq(t, `["the filter compares json.n with a string, but at LSN 1 it is a number"]`, warned.Get("Filter-Warnings"))

	tag := []string{"If-None-Match", h.Get("ETag")}
	s.want(304, "GET", query("json.n > 1", 1), "", tag...)
	s.want(200, "GET", "", "", tag...)
	_, body = s.want(200, "GET", query("json.n > 9", 1), "", tag...)
	require.Equal(t, "[]", body)
	s.want(204, "POST", "", `{"n":0}`)
	s.want(200, "GET", query("json.n > 1", 1), "", tag...) // the same matches, with another offset

	// A response ends after some work, and before an entry that costs too much.
	medium := `"` + strings.Repeat("a", 100_000) + `",`
	s.want(204, "POST", "", "["+strings.Repeat(medium, 3)+`"`+strings.Repeat("a", 1<<20)+`"]`)
	for _, step := range [][2]fragment.LSN{{1, 9}, {9, 10}} {
		h, body = s.want(200, "GET", query(`text.matches("x{500}")`, step[0])+"&live=long-poll", "")
		require.Equal(t, "[]", body)
		require.Equal(t, s.offset(step[1]), h.Get("Stream-Next-Offset"))
		require.Empty(t, h.Get("Stream-Up-To-Date"))
	}
	_, body = s.want(400, "GET", query(`text.matches("x{500}")`, 10), "")
	require.Contains(t, body, "costs too much for the entry at LSN 10")
}

func TestHTTPLive(t *testing.T) {
	s := newStream(t)
	s.want(204, "POST", "", `{"n":0}`)
	polled := make(chan string, 1)
	go func() { // whether or not it arrives first, it must wait for the match
		for from := httpapi.Offset(1); ; {
			resp, err := s.do("GET", "where=json.n%3E1&live=long-poll&offset="+from, "")
			if err != nil {
				polled <- err.Error()
				return
			}
			body, _ := io.ReadAll(resp.Body) // the comparison shows a failure
			_ = resp.Body.Close()
			if from = resp.Header.Get("Stream-Next-Offset"); resp.StatusCode != http.StatusNoContent {
				polled <- from + string(body)
				return
			}
		}
	}()

	events, err := s.do("GET", query("json.n > 1", 1)+"&live=sse", "")
	require.NoError(t, err)
	defer events.Body.Close()
	lines := bufio.NewReader(events.Body)
	upTo := func(next fragment.LSN) (text string) {
		for !strings.HasSuffix(text, "}\nid:"+s.offset(next)+"\n") {
			line, err := lines.ReadString('\n')
			require.NoError(t, err, text)
			text += line
		}
		return text
	}
	require.NotContains(t, upTo(2), "event: data")
	s.want(204, "POST", "", `{"n":1}`)
	require.NotContains(t, upTo(3), "event: data")
	s.want(204, "POST", "", `[{"n":2},{}]`)
	text := upTo(5)
	require.Contains(t, text, "event: data\ndata:[{\"n\":2}]\n")
	require.Contains(t, text, `"filterCounts":{"scanned":4,"matched":1,"missingField":1,`)
	require.Equal(t, s.offset(5)+`[{"n":2}]`, <-polled)

	s.want(204, "POST", "", `{"n":0}`, "Stream-Closed", "true")
	require.Contains(t, upTo(6), `"streamClosed":true`)
	h, _ := s.want(204, "GET", query("json.n > 1", 5)+"&live=long-poll", "")
	require.Equal(t, s.offset(6), h.Get("Stream-Next-Offset"))
	require.Equal(t, "true", h.Get("Stream-Closed"))
}
