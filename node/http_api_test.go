package node_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

// apiNode is a node with an HTTP listener.
type apiNode struct {
	*node.Node
	t      testing.TB
	client *http.Client
}

func openAPINode(t testing.TB, c node.Config) *apiNode {
	if c.HTTPListen = "127.0.0.1:0"; c.Bucket == "" {
		c.Bucket = "mem://"
	}
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	a := &apiNode{n, t, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true, ExpectContinueTimeout: time.Minute}}}
	t.Cleanup(func() {
		a.client.CloseIdleConnections()
		require.NoError(t, n.Close())
	})
	return a
}

func (a *apiNode) url(name string) string {
	return "http://" + a.HTTPAddr().String() + "/v1/stream/" + name
}

func (a *apiNode) want(code int, method, name string, body io.Reader, headers ...string) (http.Header, string) {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.url(name), body)
	require.NoError(a.t, err)
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	r.Host = r.Header.Get("Host")
	resp, err := a.client.Do(r)
	require.NoError(a.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(a.t, err)
	require.Equal(a.t, code, resp.StatusCode, "%s %s: %.300s", method, name, text)
	return resp.Header, string(text)
}

// follow opens an event stream, and returns after its first control event.
func (a *apiNode) follow(name string) net.Conn {
	c, err := net.Dial("tcp", a.HTTPAddr().String())
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = c.Close() })
	_, err = fmt.Fprintf(c, "GET /v1/stream/%s?offset=now&live=sse HTTP/1.1\r\nHost: localhost\r\n\r\n", name)
	require.NoError(a.t, err)
	for r := bufio.NewReaderSize(c, 1024); ; {
		line, err := r.ReadString('\n')
		require.NoError(a.t, err)
		if strings.Contains(line, "upToDate") {
			return c
		}
	}
}

func TestHTTPAPIIsOffByDefault(t *testing.T) {
	_, text := openAPINode(t, node.Config{}).want(404, "PUT", "s", nil)
	require.Contains(t, text, "--http-api")
}

func TestHTTPAPIAndBrowsers(t *testing.T) {
	_, err := node.Open(t.Context(), node.Config{Bucket: "mem://", HTTPAPI: node.HTTPAPIConfig{CORSOrigins: "*"}})
	require.ErrorContains(t, err, "needs tokens")

	a := openAPINode(t, node.Config{HTTPAPI: node.HTTPAPIConfig{Enabled: true, CORSOrigins: "https://App.test:443/, http://wpd.test:7073"}})
	a.want(201, "PUT", "page", strings.NewReader("<script>alert(1)</script>"), "Content-Type", "text/html")
	for _, refused := range [][]string{
		{"Origin", "https://other.test"}, {"Origin", "null"}, {"Origin", "http://localhost:1"},
		{"Host", "other.test"}, {"Host", "other.test", "Origin", "http://other.test"}, {"Sec-Fetch-Dest", "script"}, {"Sec-Fetch-Dest", "iframe"},
	} {
		for _, method := range []string{"GET", "DELETE", "OPTIONS"} {
			h, _ := a.want(403, method, "page", nil, refused...)
			require.Empty(t, h.Get("Access-Control-Allow-Origin"))
		}
	}
	a.want(200, "GET", "page", nil, "Host", "wpd.test:7073")
	a.want(200, "GET", "page", nil, "Host", "localhost:9", "Origin", "http://localhost:9")
	h, _ := a.want(200, "GET", "page", nil, "Origin", "https://app.test")
	require.Equal(t, "https://app.test", h.Get("Access-Control-Allow-Origin"))
	require.Equal(t, "attachment", h.Get("Content-Disposition"))
	require.Equal(t, "nosniff", h.Get("X-Content-Type-Options"))
	require.Contains(t, h.Get("Content-Security-Policy"), "sandbox")
}

func TestHTTPAPILimits(t *testing.T) {
	const requests = 70 // more than the listener has connections without the API
	a := openAPINode(t, node.Config{HTTPAPI: node.HTTPAPIConfig{Enabled: true, Requests: requests}})
	json := []string{"Content-Type", "application/json"}
	a.want(201, "PUT", "s", nil, json...)
	largest := `"` + strings.Repeat("x", 4<<20-2) + `"`
	a.want(204, "POST", "s", io.MultiReader(strings.NewReader(largest)), json...)
	a.want(413, "POST", "s", io.MultiReader(strings.NewReader(largest+" ")), json...) // of unknown length
	a.want(413, "POST", "s", strings.NewReader(largest+" "), append(json, "Expect", "100-continue")...)
	a.want(413, "POST", "s", strings.NewReader("["+strings.Repeat("1,", 100_000)+"1]"), json...)
	a.want(400, "POST", "s", strings.NewReader("1"), append(json, "Stream-Seq", strings.Repeat("x", 256))...)
	a.want(400, "PUT", "a%20b", nil)
	a.want(405, "PATCH", "s", nil)
	_, all := a.want(200, "GET", "s", nil)
	require.Len(t, all, len(largest)+2, "nothing that was refused is stored")
	a.client.CloseIdleConnections()

	a.want(201, "PUT", "idle", nil)
	for range requests {
		a.follow("idle")
	}
	a.want(204, "POST", "s", strings.NewReader("1"), json...) // followers leave room for other requests
	a.want(200, "GET", "idle", nil)
	a.client.CloseIdleConnections()
	h, text := a.want(503, "GET", "idle?offset=now&live=long-poll", nil)
	require.Contains(t, text, "http_requests")
	require.NotEmpty(t, h.Get("Retry-After"))
	for range 600 { // more than the listener bears
		c, err := net.Dial("tcp", a.HTTPAddr().String())
		require.NoError(t, err)
		defer c.Close()
	}
	for _, path := range []string{"/healthz", "/metrics"} {
		code, _ := web(t, a.Node, "GET", path, "")
		require.Equal(t, 200, code)
	}
}
