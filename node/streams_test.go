package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/httpapi"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// streamCluster calls the HTTP API of a cluster in fake time.
type streamCluster struct {
	*testcluster.Cluster
	t        *testing.T
	mu       sync.Mutex
	handlers map[*node.Node]http.Handler
}

func newStreamCluster(t *testing.T, nodes int, opts ...testcluster.Option) *streamCluster {
	return &streamCluster{Cluster: testcluster.New(t, nodes, opts...), t: t, handlers: make(map[*node.Node]http.Handler)}
}

func (c *streamCluster) handler(i int) http.Handler {
	n := c.Node(i).Node()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.handlers[n] == nil {
		c.handlers[n] = node.APIHandler(n)
	}
	return c.handlers[n]
}

// do makes a request at node i. headers are keys and values in turn.
func (c *streamCluster) do(i int, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "http://localhost/v1/stream/"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	c.handler(i).ServeHTTP(w, r)
	return w
}

func (c *streamCluster) want(code, i int, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	c.t.Helper()
	w := c.do(i, method, path, body, headers...)
	require.Equal(c.t, code, w.Code, "%s %s: %.300s", method, path, w.Body)
	return w
}

func (c *streamCluster) log(name string) *wpd.Log {
	l, err := c.Client().Log(c.t.Context(), name)
	require.NoError(c.t, err)
	return l
}

// create makes a JSON stream with one message, 0, and returns its writer and another node.
func (c *streamCluster) create(name string, d wpd.Durability) (writer, other int) {
	c.want(201, 0, "PUT", name, "")
	require.NoError(c.t, c.log(name).Configure(c.t.Context(), func(config *wpd.LogConfig) { config.Durability = d }))
	c.want(204, 0, "POST", name, "0")
	c.awaitDurability(name)
	writer = c.Writer(name)
	return writer, (writer + 1) % 3
}

// awaitDurability waits until a log's writer acknowledges as configured. A node that has just started
// uses the bucket until it has seen the others renew their leases.
func (c *streamCluster) awaitDurability(name string) {
	c.Await("the log has its durability", func() bool {
		info, err := c.log(name).Info(c.t.Context())
		return err == nil && info.Writer != "" && !info.Fallback
	})
}

func TestStreamReadAtALaggingNodeNoticesThatItsTopicHasGrown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		c.create("views", wpd.DurabilityBucket)
		leader := c.Node(c.Leader())
		lagging := (c.Leader() + 1) % 3
		_, err := leader.Node().MoveLog(t.Context(), "views", leader.Name)
		require.NoError(t, err)
		c.want(200, lagging, "GET", "views", "")
		time.Sleep(time.Second) // the node has heard of the move

		c.CutPort(testcluster.Stalled, leader.Name, c.Node(lagging).RaftAddr())
		admin, err := client.DialAdmin(t.Context(), client.Config{Addrs: []string{leader.Addr()}, Dialer: c.Net.Host("operator").Dial})
		require.NoError(t, err)
		_, err = admin.GrowTopic(t.Context(), "views", 2)
		require.NoError(t, errors.Join(err, admin.Close()))
		c.want(409, lagging, "GET", "views", "")
		c.Heal()
	})
}

func producerHeaders(epoch, seq int, more ...string) []string {
	return append(more, "Producer-Id", "p", "Producer-Epoch", strconv.Itoa(epoch), "Producer-Seq", strconv.Itoa(seq))
}

func withBothDurabilities(t *testing.T, f func(t *testing.T, d wpd.Durability)) {
	for _, d := range []wpd.Durability{wpd.DurabilityBucket, wpd.DurabilityJournal} {
		t.Run(d.String(), func(t *testing.T) { bubble.Test(t, func(t *testing.T) { f(t, d) }) })
	}
}

// TestStreamCloseAcrossTakeover kills the writer at several moments of an append that closes
// the stream and needs three batches. The retry stores all of it once.
func TestStreamCloseAcrossTakeover(t *testing.T) {
	withBothDurabilities(t, func(t *testing.T, d wpd.Durability) {
		c := newStreamCluster(t, 3)
		last := strings.Repeat("7,", 2499) + "7"
		interrupted := 0
		for _, after := range []time.Duration{50, 100, 700, 1300, 2500, 50_000} {
			name := fmt.Sprint("s", int(after))
			writer, other := c.create(name, d)
			c.want(200, other, "POST", name, "1", producerHeaders(3, 0, "Stream-Seq", "a")...)
			closing := producerHeaders(3, 1, "Stream-Seq", "b", "Stream-Closed", "true")
			first := make(chan int)
			go func() { first <- c.do(other, "POST", name, "["+last+"]", closing...).Code }()
			time.Sleep(after * time.Microsecond)
			c.Kill(writer)
			killed := time.Now()
			require.Contains(t, []int{200, 204}, <-first, "the node retries a producer's request by itself")
			if time.Since(killed) > 5*time.Millisecond { // longer than an answer that was on its way
				interrupted++
			}
			w := c.want(204, other, "POST", name, "["+last+"]", closing...)
			require.Equal(t, "true", w.Header().Get("Stream-Closed"))
			require.NotEqual(t, writer, c.Writer(name))
			c.want(403, other, "POST", name, "9", producerHeaders(2, 0)...)
			c.want(409, other, "POST", name, "9")
			w = c.want(200, other, "GET", name, "")
			require.Equal(t, "[0,1,"+last+"]", w.Body.String())
			require.Equal(t, "true", w.Header().Get("Stream-Closed"))
			c.Start(writer)
			c.AwaitReady()
		}
		require.GreaterOrEqual(t, interrupted, 2, "requests that had to wait for the takeover")
	})
}

// TestStreamStateSurvives takes a stream's state through a takeover and a restart of all nodes.
func TestStreamStateSurvives(t *testing.T) {
	withBothDurabilities(t, func(t *testing.T, d wpd.Durability) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("s", d)
		c.want(204, other, "POST", "s", "1", "Stream-Seq", "m")
		c.want(200, other, "POST", "s", "2", producerHeaders(0, 0)...)
		c.Kill(writer)
		c.want(200, other, "HEAD", "s", "") // it waits for the takeover
		c.want(409, other, "POST", "s", "9", "Stream-Seq", "m")
		c.want(204, other, "POST", "s", "2", producerHeaders(0, 0)...)
		c.Start(writer)
		c.AwaitReady()

		other = (c.Writer("s") + 1) % 3
		polled := make(chan *httptest.ResponseRecorder)
		go func() { polled <- c.do(other, "GET", "s?live=long-poll&offset=now", "") }()
		time.Sleep(time.Second)
		began := time.Now()
		c.want(204, other, "POST", "s", "", "Stream-Closed", "true")
		require.Equal(t, "true", (<-polled).Header().Get("Stream-Closed"))
		require.Less(t, time.Since(began), time.Second, "a close without entries wakes readers at other nodes")

		c.Kill(c.All()...)
		c.Start(c.All()...)
		c.AwaitReady()
		require.Equal(t, "true", c.want(200, 0, "HEAD", "s", "").Header().Get("Stream-Closed"))
		w, err := c.log("s").Writer(t.Context())
		require.NoError(t, err)
		_, err = w.Append(t.Context(), []byte("9"))
		require.ErrorIs(t, err, wpd.ErrLogClosed)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		_ = w.Close() // it may repeat the refusal
		var got []string
		for e, err := range c.log("s").Read(t.Context(), wpd.From(1)) {
			require.NoError(t, err)
			got = append(got, string(e.Data))
		}
		require.Equal(t, []string{"0", "1", "2"}, got, "closing adds no entry")
	})
}

// TestStreamPlainAppendAcrossTakeover: without a producer too, a lost answer is found out.
func TestStreamPlainAppendAcrossTakeover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3, testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, testcluster.Link{Delay: 20 * time.Millisecond}))
		for _, after := range []time.Duration{0, 30} { // at 30 ms the bucket has it, and its answer is on the way
			name := fmt.Sprint("s", int(after))
			writer, other := c.create(name, wpd.DurabilityBucket)
			c.want(204, other, "POST", name, "1")
			began, answer := time.Now(), make(chan *httptest.ResponseRecorder)
			go func() { answer <- c.do(other, "POST", name, "2", "Stream-Seq", "a") }()
			time.Sleep(after * time.Millisecond)
			c.Kill(writer)
			w := <-answer
			require.Equal(t, 204, w.Code, w.Body)
			require.Greater(t, time.Since(began), 120*time.Millisecond, "it waited for the seal, which takes three requests to the store")
			require.Contains(t, nextOffset(w), httpapi.Offset(4))
			require.Equal(t, "[0,1,2]", c.want(200, other, "GET", name, "").Body.String())
			c.Start(writer)
			c.AwaitReady()
		}
	})
}

// TestStreamPlainAppendIsNeverRepeated: a node lends producers to 256 appends of a stream at a time.
// If the answer to a further one is lost, it is reported as unknown.
func TestStreamPlainAppendIsNeverRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3, testcluster.WithLinks(testcluster.Link{Delay: time.Millisecond}, testcluster.Link{Delay: 20 * time.Millisecond}))
		writer, other := c.create("s", wpd.DurabilityBucket)
		c.want(204, other, "POST", "s", "1")
		codes := make([]int, 800)
		answered := make(chan struct{}, len(codes))
		for i := range codes {
			go func() {
				codes[i] = c.do(other, "POST", "s", fmt.Sprintf(`"post %d"`, i)).Code
				answered <- struct{}{}
			}()
		}
		for i := range codes {
			if <-answered; i == len(codes)/2 { // they are forwarded in turn, so those under way have no producer
				time.Sleep(30 * time.Millisecond)
				c.Kill(writer)
			}
		}
		stored := c.want(200, other, "GET", "s", "").Body.String()
		require.Contains(t, codes, 504)
		for i, code := range codes {
			times := strings.Count(stored, fmt.Sprintf(`"post %d"`, i))
			if code == 504 {
				require.LessOrEqual(t, times, 1, "post %d", i)
			} else {
				require.Equal(t, [2]int{204, 1}, [2]int{code, times}, "the status of post %d, and how often it is stored", i)
			}
		}
	})
}

func TestStreamForwardedBacklogLocksNoLogOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("bulk", wpd.DurabilityBucket)
		c.create("quiet", wpd.DurabilityJournal)
		_, err := c.Node(writer).Node().MoveLog(t.Context(), "quiet", c.Node(writer).Name)
		require.NoError(t, err)
		c.want(204, other, "POST", "quiet", "1")
		c.awaitDurability("quiet")

		var outages []*blobtest.Rule
		for _, i := range c.All() {
			outages = append(outages, c.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true}))
		}
		waiting, leave := context.WithCancel(t.Context())
		var backlog sync.WaitGroup
		for range 250 {
			backlog.Go(func() {
				r := httptest.NewRequestWithContext(waiting, "POST", "http://localhost/v1/stream/bulk", strings.NewReader("1"))
				r.Header.Set("Content-Type", "application/json")
				c.handler(other).ServeHTTP(httptest.NewRecorder(), r)
			})
		}
		time.Sleep(time.Second)
		require.Positive(t, outages[writer].Hits())

		began := time.Now()
		c.want(204, other, "POST", "quiet", "2")
		require.Less(t, time.Since(began), 100*time.Millisecond)
		leave()
		backlog.Wait()
		require.Less(t, time.Since(began), 6*time.Second, "the requests of clients that have gone")
		for _, outage := range outages {
			outage.Release()
			outage.Remove()
		}
	})
}

func TestStreamTimeToLive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		exists := func(name string) bool {
			_, err := c.Client().Log(t.Context(), name)
			return err == nil
		}
		c.want(201, 0, "PUT", "read", "1", "Stream-TTL", "100")
		c.want(201, 0, "PUT", "unused", "", "Stream-TTL", "100")
		c.want(201, 0, "PUT", "held", "", "Stream-TTL", "100")
		_, err := c.log("held").Hold(t.Context(), "audit", 1)
		require.NoError(t, err)
		for range 50 {
			time.Sleep(4 * time.Second)
			c.want(200, 0, "GET", "read", "")
		}
		require.False(t, exists("unused"), "it is deleted without a request")
		c.want(200, 0, "HEAD", "held", "")

		c.Kill(0)
		c.Start(0)
		time.Sleep(90 * time.Second)
		c.want(200, 0, "HEAD", "read", "") // a crash does not undo the renewals
		time.Sleep(22 * time.Second)
		c.want(404, 0, "HEAD", "read", "")
		require.False(t, exists("read"))
	})
}

// The metadata do not say when a stream was last used, so after a restart the sweep must ask for each old one.
func TestIdleStreamIsNotAttachedBeforeItExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		c.want(201, 0, "PUT", "s", "1", "Stream-TTL", "600")
		time.Sleep(500 * time.Second)
		c.want(200, 0, "GET", "s", "")
		c.Kill(0)
		c.Start(0)
		time.Sleep(500 * time.Second)
		c.want(200, 0, "HEAD", "s", "")
		require.Zero(t, c.Node(0).Node().Logs().Report().Logs)
		time.Sleep(5 * time.Minute)
		_, err := c.Client().Log(t.Context(), "s")
		require.ErrorIs(t, err, wpd.ErrNotFound)
	})
}

// TestStreamIdleReaders: readers that wait at a node that is not the writer cost no request to
// the bucket, and go on through a takeover.
func TestStreamIdleReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		_, other := c.create("s", wpd.DurabilityBucket)
		var readers sync.WaitGroup
		bodies := make([]string, 100)
		for i := range bodies {
			readers.Go(func() { bodies[i] = c.do(other, "GET", "s?live=sse&offset=-1", "").Body.String() })
		}
		time.Sleep(5 * time.Second)
		var requests blobtest.RequestCounter
		for _, i := range c.All() {
			c.Node(i).Faults.Hook(requests.Hook)
		}
		time.Sleep(45 * time.Second)
		require.Zero(t, requests.Load())
		c.Kill(c.Writer("s"))
		c.want(200, other, "POST", "s", "1", producerHeaders(0, 0, "Stream-Closed", "true")...)
		readers.Wait()
		require.NotZero(t, requests.Load())
		for _, body := range bodies {
			require.Contains(t, body, "data:[0]\n")
			require.Contains(t, body, "data:[1]\n")
			require.Contains(t, body, `"streamClosed":true`)
		}
	})
}

// TestStreamIsALog mixes HTTP with the Go client, trimming and a check of the bucket.
func TestStreamIsALog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, ctx := newStreamCluster(t, 1), t.Context()
		c.want(201, 0, "PUT", "s", `[ {"a": 1} , "x" ]`)
		w, err := c.log("s").Writer(ctx)
		require.NoError(t, err)
		for _, data := range []string{`{"go":true}`, `1],"no JSON`} {
			_, err = w.Append(ctx, []byte(data))
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		c.want(204, 0, "POST", "s", "5")
		require.JSONEq(t, `[{"a":1},"x",{"go":true},"1],\"no JSON",5]`, c.want(200, 0, "GET", "s", "").Body.String())

		require.NoError(t, c.log("s").Trim(ctx, 5))
		require.Contains(t, c.want(410, 0, "GET", "s?offset="+httpapi.Offset(2), "").Body.String(), httpapi.Offset(5))
		require.Equal(t, "[5]", c.want(200, 0, "GET", "s?offset=-1", "").Body.String())
		c.want(400, 0, "GET", "s?offset="+httpapi.Offset(7), "")

		plain, err := c.Client().Create(ctx, "plain", wpd.LogConfig{EntryBytesMax: 4})
		require.NoError(t, err)
		c.want(204, 0, "POST", "plain", "any", "Content-Type", "text/html")
		c.want(413, 0, "POST", "plain", "12345")
		require.Equal(t, "application/octet-stream", c.want(200, 0, "GET", "plain", "").Header().Get("Content-Type"))
		w, err = plain.Writer(ctx, wpd.Exclusive())
		require.NoError(t, err)
		c.want(409, 0, "POST", "plain", "no")
		require.NoError(t, w.Close())

		text, err := c.Node(0).Node().Verify(ctx, func(uint64, uint64) {})
		require.NoError(t, err)
		var report struct{ Problems []any }
		require.NoError(t, json.Unmarshal(text, &report))
		require.Empty(t, report.Problems)
	})
}

// TestStreamCreationIsFinishedByARetry: the log is created while the bucket is away.
func TestStreamCreationIsFinishedByARetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 1)
		c.Cut(testcluster.Broken, c.Node(0).Name, testcluster.StoreHost)
		require.GreaterOrEqual(t, c.do(0, "PUT", "s", "[1,2]", "Stream-Closed", "true").Code, 500)
		c.Kill(0)
		c.Heal()
		c.Start(0)
		require.Equal(t, "[]", c.want(200, 0, "GET", "s", "").Body.String())
		for range 2 {
			c.want(200, 0, "PUT", "s", "[1,2]", "Stream-Closed", "true")
		}
		require.Equal(t, "[1,2]", c.want(200, 0, "GET", "s", "").Body.String())
	})
}

// TestStreamRoutesNeedTheirPermission tries each route with each permission.
func TestStreamRoutesNeedTheirPermission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3, testcluster.WithSecurity())
		bearer := func(name string, quota uint64, grants ...string) []string {
			_, secret, err := c.Client().CreateToken(t.Context(), name, wpd.TokenConfig{Allow: grants, AppendBytesPerSec: quota})
			require.NoError(t, err)
			return []string{"Authorization", "Bearer " + secret}
		}
		tokens := map[string][]string{"elsewhere": bearer("elsewhere", 0, "admin:other/*")}
		for _, p := range []string{"create", "append", "read", "delete"} {
			tokens[p] = bearer(p, 0, p+":a/*")
		}
		for _, route := range []struct {
			method, body, needs string
			code                int
		}{{"PUT", "", "create", 201}, {"POST", "1", "append", 204}, {"GET", "", "read", 200}, {"HEAD", "", "read", 200}, {"DELETE", "", "delete", 204}} {
			for i := range 3 {
				name := fmt.Sprint("a/", i)
				c.want(401, i, route.method, name, route.body)
				for p, token := range tokens {
					if p != route.needs {
						c.want(403, i, route.method, name, route.body, token...)
					}
				}
				c.want(route.code, (i+1)%3, route.method, name, route.body, tokens[route.needs]...)
			}
		}
		c.want(204, 0, "OPTIONS", "a/0", "")
		c.want(403, 0, "PUT", "a/s", "1", tokens["create"]...)
		c.want(201, 0, "PUT", "a/s", "", tokens["create"]...)
		c.want(403, 0, "PUT", "a/f", "", append(tokens["create"], "Stream-Forked-From", "/v1/stream/a/s")...)
		c.want(429, 0, "POST", "a/s", `"`+strings.Repeat("x", 1000)+`"`, bearer("slow", 10, "append:a/*")...)

		ended := make(chan string)
		go func() { ended <- c.do(1, "GET", "a/s?offset=now&live=sse", "", tokens["read"]...).Body.String() }()
		time.Sleep(time.Second)
		require.NoError(t, c.Client().RevokeToken(t.Context(), "read"))
		require.Contains(t, <-ended, "was revoked")
	})
}

// TestStreamReadersOfManyLogs: a node has more followed logs than it may wait for at other nodes.
func TestStreamReadersOfManyLogs(t *testing.T) {
	testenv.FullOnly(t, "it creates 300 logs")
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 2)
		var readers sync.WaitGroup
		var bodies [150]string
		n := 0
		for i := 0; n < len(bodies); i++ {
			name, k := fmt.Sprint("s", i), n
			if c.want(201, 0, "PUT", name, "0"); c.Writer(name) == 0 {
				continue
			}
			n++
			readers.Go(func() { bodies[k] = c.do(0, "GET", name+"?live=sse&offset=now", "").Body.String() })
			readers.Go(func() {
				time.Sleep(time.Minute)
				c.do(0, "POST", name, "1", "Stream-Closed", "true")
			})
		}
		began := time.Now()
		readers.Wait()
		require.Less(t, time.Since(began), time.Minute+time.Second, "no reader waited for its next look at the writer")
		for _, body := range bodies {
			require.Contains(t, body, "data:[1]\n")
		}
	})
}

// TestStreamLongPollWithFilter: entries that do not match neither end a long poll nor prolong it.
func TestStreamLongPollWithFilter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newStreamCluster(t, 3)
		writer, other := c.create("s", wpd.DurabilityBucket)
		poll := func(offset string, messages ...string) (*httptest.ResponseRecorder, time.Duration) {
			began, polled := time.Now(), make(chan *httptest.ResponseRecorder)
			go func() { polled <- c.do(other, "GET", "s?live=long-poll&where=json%3E5&offset="+offset, "") }()
			for _, m := range messages {
				time.Sleep(3 * time.Second)
				c.want(204, writer, "POST", "s", m)
			}
			return <-polled, time.Since(began)
		}
		w, took := poll("-1", "1", "2")
		require.Equal(t, 204, w.Code)
		require.InDelta(t, 10, took.Seconds(), 1)
		require.Regexp(t, "^0000000000000000_0000000000000003_", nextOffset(w))

		w, took = poll(w.Header().Get("Stream-Next-Offset"), "3", "[6,4]")
		require.Equal(t, "[6]", w.Body.String())
		require.InDelta(t, 6, took.Seconds(), 1)
		require.Regexp(t, "^0000000000000000_0000000000000006_", nextOffset(w))
		require.Contains(t, w.Header().Get("Filter-Counts"), `"scanned":3,"matched":1`)
	})
}
