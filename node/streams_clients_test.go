package node_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func nextOffset(w *httptest.ResponseRecorder) string { return w.Header().Get("Stream-Next-Offset") }

// TestOffsetsBelongToOneLife tries every request that takes an offset.
func TestOffsetsBelongToOneLife(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		cursor := func(i int, method, query string) (code int, offset string) {
			w := httptest.NewRecorder()
			c.handler(i).ServeHTTP(w, httptest.NewRequest(method, "http://localhost/v1/cursor/c/s"+query, nil))
			var body struct{ Offset string }
			if w.Code == 200 {
				require.NoError(t, json.Unmarshal(w.Body.Bytes(), &body))
			}
			return w.Code, body.Offset
		}
		old := nextOffset(c.want(201, 0, "PUT", "s", "[1,2,3]"))
		require.Equal(t, old, nextOffset(c.want(200, 1, "GET", "s", "")))
		require.Equal(t, old, nextOffset(c.want(200, 2, "HEAD", "s", "")))
		_, opened := cursor(1, "POST", "?offset=now")
		require.Equal(t, old, opened)

		c.want(204, 0, "DELETE", "s", "")
		c.want(201, 0, "PUT", "s", "")
		end := nextOffset(c.want(204, 0, "POST", "s", "[1,2,3,4,5]"))
		code, _ := cursor(2, "POST", "?offset="+end)
		require.Equal(t, 200, code)
		for _, live := range []string{"", "&live=long-poll", "&live=sse"} {
			require.Contains(t, c.want(410, 1, "GET", "s?offset="+old+live, "").Body.String(), "another stream")
		}
		c.want(410, 1, "GET", "s?offset=-1&live=sse", "", "Last-Event-ID", old, "Accept", "text/event-stream")
		c.want(410, 1, "PUT", "f", "", "Stream-Forked-From", "/v1/stream/s", "Stream-Fork-Offset", old)
		for _, request := range [][2]string{{"POST", ""}, {"PUT", ""}, {"PUT", "&epoch=1"}} {
			code, _ := cursor(1, request[0], "?offset="+old+request[1])
			require.Equal(t, 410, code, request)
		}
		require.Equal(t, "[4,5]", c.want(200, 1, "GET", "s?offset="+httpapi.Offset(4), "").Body.String(), "a released offset")

		c.want(201, 0, "PUT", "f", "[6,7]", "Stream-Forked-From", "/v1/stream/s", "Stream-Fork-Offset", end)
		later := nextOffset(c.want(204, 0, "POST", "s", "9"))
		c.want(201, 0, "PUT", "g", "", "Stream-Forked-From", "/v1/stream/f")
		for _, fork := range []string{"f", "g"} {
			require.Equal(t, "[6,7]", c.want(200, 1, "GET", fork+"?offset="+end, "").Body.String())
			c.want(410, 1, "GET", fork+"?offset="+later, "")
		}
	})
}

// TestAppendWaitsForItsOutcome: a client would repeat a 504, and the entry would be stored twice.
func TestAppendWaitsForItsOutcome(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		bubble.Test(t, func(t *testing.T) {
			c := newStreamCluster(t, nodes)
			c.want(201, 0, "PUT", "s", "0")
			at := (c.Writer("s") + 1) % nodes
			for _, i := range c.All() {
				c.Cut(testcluster.Broken, c.Node(i).Name, testcluster.StoreHost)
			}
			began := time.Now()
			time.AfterFunc(150*time.Second, c.Heal)
			resp, err := c.pipes(at).Post("http://localhost/v1/stream/s", "application/json", strings.NewReader("1"))
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, 204, resp.StatusCode)
			require.GreaterOrEqual(t, time.Since(began), 150*time.Second)
			require.Equal(t, "[0,1]", c.want(200, at, "GET", "s", "").Body.String())
		})
	}
}

// TestUnknownProducerGetsAFinalStatus: the protocol's client answers every 409 by waiting or repeating.
func TestUnknownProducerGetsAFinalStatus(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		c.want(201, 0, "PUT", "s", "")
		require.Equal(t, "0", c.want(409, 0, "POST", "s", "1", producerHeaders(0, 2)...).Header().Get("Producer-Expected-Seq"))
		require.Contains(t, c.want(412, 0, "POST", "s", "1", producerHeaders(0, 2)...).Body.String(), "does not know producer")
		c.want(412, 0, "POST", "s", "1", producerHeaders(0, 40)...)

		overtaking := make(chan *httptest.ResponseRecorder)
		go func() { overtaking <- c.do(0, "POST", "s", "1", producerHeaders(0, 9)...) }()
		time.Sleep(2 * time.Second)
		c.want(200, 0, "POST", "s", "0", producerHeaders(0, 0)...)
		require.Equal(t, "1", (<-overtaking).Header().Get("Producer-Expected-Seq"))
		require.Equal(t, "[0]", c.want(200, 0, "GET", "s", "").Body.String())

		c.want(204, 0, "POST", "s", "", "Stream-Closed", "true")
		require.Equal(t, "1", c.want(409, 0, "POST", "s", "1", producerHeaders(0, 1)...).Header().Get("Producer-Expected-Seq"))
	})
}

// TestEventSourceIsToldToReconnect: it would close for good at a 503.
func TestEventSourceIsToldToReconnect(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("s", wpd.DurabilityBucket)
		c.Kill(writer, 3-writer-other)
		time.Sleep(time.Minute)
		c.want(503, other, "GET", "s?offset=-1&live=sse", "")
		w := c.want(200, other, "GET", "s?offset=-1&live=sse", "", "Accept", "text/event-stream")
		require.Equal(t, "text/event-stream", w.Header().Get("Content-Type"))
		require.Regexp(t, `^retry:1000\n\n: ".+"\n\n$`, w.Body.String())
	})
}

func TestForwardedHeaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		proxy := func(more ...string) []string {
			return append(more, "X-Forwarded-Proto", "https", "X-Forwarded-Host", "logs.test:8443, inner.test", "X-Forwarded-Prefix", "/wpd/")
		}
		w := c.want(201, 0, "PUT", "s", "1", proxy("Origin", "https://logs.test:8443")...)
		require.Equal(t, "https://logs.test:8443/wpd/v1/stream/s", w.Header().Get("Location"))
		c.want(201, 0, "PUT", "f", "", proxy("Stream-Forked-From", "/wpd/v1/stream/s")...)
		c.want(403, 0, "GET", "s", "", proxy("Origin", "http://logs.test:8443")...)

		rebound, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://other.test/v1/stream/s", nil)
		r.Header.Set("X-Forwarded-Host", "localhost")
		c.handler(0).ServeHTTP(rebound, r)
		require.Equal(t, 403, rebound.Code)
	})
}

// pipeListener accepts connections without buffers, whose deadlines follow fake time.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipeListener) Close() error   { close(l.closed); return nil }
func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// pipes returns a client that reaches node i through an http.Server with a node's timeouts.
func (c *streamCluster) pipes(i int) *http.Client {
	l := pipeListener{make(chan net.Conn), make(chan struct{})}
	s := &http.Server{Handler: c.handler(i), ReadTimeout: 10 * time.Second, WriteTimeout: 2 * time.Minute}
	go func() { _ = s.Serve(l) }() // it ends with ErrServerClosed
	c.t.Cleanup(func() { _ = s.Close() })
	return &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		l.conns <- server
		return client, nil
	}}}
}

// slowReader passes on 16 kB a second.
type slowReader struct{ io.Reader }

func (r slowReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b[:min(len(b), 4096)])
	time.Sleep(time.Duration(n) * time.Second / 16_000)
	return n, err
}

// array returns a JSON array of n strings of so many bytes.
func array(n, size int) string {
	return "[" + strings.Repeat(`,"`+strings.Repeat("x", size-2)+`"`, n)[1:] + "]"
}

// TestSlowClientsAreNotCutOff: each transfer takes four minutes.
func TestSlowClientsAreNotCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		client, url, all := c.pipes(0), "http://localhost/v1/stream/s", array(4000, 1000)
		c.want(201, 0, "PUT", "s", "")
		resp, err := client.Post(url, "application/json", slowReader{strings.NewReader(all)})
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, 204, resp.StatusCode)
		c.want(204, 0, "POST", "s", "", "Stream-Closed", "true")

		get := func(query string, stall time.Duration) (string, error) {
			resp, err := client.Get(url + query)
			require.NoError(t, err)
			defer resp.Body.Close()
			time.Sleep(stall)
			body, err := io.ReadAll(slowReader{resp.Body})
			return string(body), err
		}
		body, err := get("", 50*time.Second)
		require.NoError(t, err)
		require.True(t, body == all)
		_, err = get("", 70*time.Second)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)

		body, err = get("?offset=-1&live=sse", 0)
		require.NoError(t, err)
		events, entries := strings.Split(strings.TrimSpace(body), "\n\n"), 0
		require.Contains(t, events[len(events)-1], `"streamClosed":true`)
		for ; len(events) > 0; events = events[2:] {
			require.Less(t, len(events[0]), 65<<10)
			var messages []string
			require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(strings.Split(events[0], "\n")[1], "data:")), &messages))
			entries += len(messages)
			offset := httpapi.Offset(wpd.LSN(entries + 1))
			require.Contains(t, events[0], "\nid:"+offset)
			require.Contains(t, events[1], `"streamNextOffset":"`+offset)
		}
		require.Equal(t, 4000, entries)
	})
}

// TestStalledClientsGiveWay: they ask for several times the memory that the node has for them.
func TestStalledClientsGiveWay(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		client, url := c.pipes(0), "http://localhost/v1/stream/"
		logs := map[string]string{"small": array(3000, 1000), "large": array(1, 3<<20)}
		var stalled sync.WaitGroup
		defer stalled.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stall := func(method, path string, body io.Reader) {
			r, err := http.NewRequestWithContext(ctx, method, url+path, body)
			require.NoError(t, err)
			stalled.Go(func() {
				if resp, err := client.Do(r); err == nil {
					<-ctx.Done()
					_ = resp.Body.Close()
				}
			})
		}
		for name, all := range logs {
			c.want(201, 0, "PUT", name, all)
		}
		for range 25 {
			for name := range logs {
				stall("GET", name, nil)
				stall("GET", name+"?offset=-1&live=sse", nil)
			}
			rest, never := io.Pipe()
			context.AfterFunc(ctx, func() { _ = never.Close() })
			stall("POST", "large", io.MultiReader(strings.NewReader(strings.Repeat(" ", 2<<20)), rest))
		}
		time.Sleep(time.Millisecond)
		began := time.Now()
		require.Empty(t, c.want(200, 0, "GET", "small", "").Header().Get("Stream-Up-To-Date"), "the response is shrunk")
		require.Less(t, time.Since(began), time.Second)
		require.True(t, logs["large"] == c.want(200, 0, "GET", "large", "").Body.String())
		c.want(204, 0, "POST", "large", logs["large"])
		require.Less(t, time.Since(began), 5*time.Second)

		time.Sleep(25 * time.Second) // the last of them have had their turn, and none has timed out
		c.want(200, 0, "GET", "small", "")
		time.Sleep(time.Millisecond)
		require.True(t, logs["small"] == c.want(200, 0, "GET", "small", "").Body.String(), "the response has its full size again")
	})
}

// TestColdReadsWaitForMemory: their slices have twice the budget for fetches, so they take turns.
func TestColdReadsWaitForMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const latency = 100 * time.Millisecond
		c := newStreamCluster(t, 1, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: latency}),
			testcluster.WithConfig(func(_ int, c *node.Config) { c.Log.CacheBytes = -1 }))
		c.want(201, 0, "PUT", "s", array(4000, 1000))
		read := func(readers int) time.Duration {
			began, codes := time.Now(), make(chan int)
			for range readers {
				go func() { codes <- c.do(0, "GET", "s", "").Code }()
			}
			for range readers {
				require.Equal(t, 200, <-codes)
			}
			return time.Since(began)
		}
		require.GreaterOrEqual(t, read(16), 2*read(1))
	})
}

// TestLargePostsWaitForMemory: together they have twice the budget for bodies.
func TestLargePostsWaitForMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		c.want(201, 0, "PUT", "s", "", "Content-Type", "text/plain")
		body, codes := strings.Repeat("x", 4_000_000), make(chan int)
		for range 16 {
			go func() { codes <- c.do(0, "POST", "s", body, "Content-Type", "text/plain").Code }()
		}
		for range 16 {
			require.Equal(t, 204, <-codes)
		}
	})
}

// TestIdleConnectionsLetHealthChecksThrough is about a listener without the API.
func TestIdleConnectionsLetHealthChecksThrough(t *testing.T) {
	a := openAPINode(t, node.Config{})
	conns := make([]net.Conn, 100)
	for i := range conns {
		c, err := net.Dial("tcp", a.HTTPAddr().String())
		require.NoError(t, err)
		defer c.Close()
		conns[i] = c
		_, err = fmt.Fprint(c, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		require.NoError(t, err)
		require.NoError(t, c.SetReadDeadline(time.Now().Add(30*time.Second))) // before an idle one times out
		line, err := bufio.NewReader(c).ReadString('\n')
		require.NoError(t, err)
		require.Contains(t, line, "200")
	}
}
