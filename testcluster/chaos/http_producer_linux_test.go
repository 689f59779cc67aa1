package chaos

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestHTTPProducerThroughKill: an HTTP producer talks to the log's writer, which is killed
// twice. It repeats each unanswered request at the next node, and every message is stored once.
func TestHTTPProducerThroughKill(t *testing.T) {
	testenv.FullOnly(t, "three processes, and two takeovers in real time")
	ctx := t.Context()
	cl := newCluster(t, 3, func(cl *cluster) { cl.more = []string{"--http-api"} })
	var urls []string
	for _, x := range cl.nodes {
		urls = append(urls, "http://"+x.http+"/v1/stream/orders")
	}
	client := &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	do := func(node int, method string, seq int) (code int, body []byte) {
		r, _ := http.NewRequestWithContext(ctx, method, urls[node], nil) // the URL is well-formed
		r.Header.Set("Content-Type", "application/json")
		if method == "POST" {
			r.Body = io.NopCloser(strings.NewReader(strconv.Itoa(seq)))
			r.Header.Set("Producer-Id", "p")
			r.Header.Set("Producer-Epoch", "0")
			r.Header.Set("Producer-Seq", strconv.Itoa(seq))
		}
		resp, err := client.Do(r)
		if err != nil {
			return 0, nil
		}
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); err != nil {
			return 0, nil
		}
		return resp.StatusCode, body
	}
	code, _ := do(0, "PUT", 0)
	require.Equal(t, 201, code)
	admin, err := wpd.Dial(ctx, strings.Join(cl.addrs(cl.all()...), ","))
	require.NoError(t, err)
	defer func() { require.NoError(t, admin.Close()) }()
	log, err := admin.Log(ctx, "orders")
	require.NoError(t, err)

	var at, acknowledged, repeated atomic.Int64
	var stop atomic.Bool
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for unanswered := false; (unanswered || !stop.Load()) && ctx.Err() == nil; {
			node := at.Load()
			code, body := do(int(node), "POST", int(acknowledged.Load()))
			switch unanswered = code == 0 || code >= 500; {
			case unanswered:
				repeated.Add(1)
				at.Store((node + 1) % 3)
			case code == 200 || code == 204:
				acknowledged.Add(1)
			default:
				t.Errorf("status %d: %s", code, body)
				return
			}
		}
	}()
	progress := func() {
		enough := acknowledged.Load() + 20
		require.Eventually(t, func() bool { return acknowledged.Load() >= enough }, waitMax, time.Millisecond)
	}
	for range 2 {
		progress()
		info, err := log.Info(ctx)
		require.NoError(t, err)
		writer := cl.index(info.Writer)
		require.GreaterOrEqual(t, writer, 0, "no node is named %q", info.Writer)
		at.Store(int64(writer))
		progress()
		before := repeated.Load()
		cl.kill(writer)
		progress()
		require.Greater(t, repeated.Load(), before, "the producer noticed the kill")
		cl.start(writer)
	}
	stop.Store(true)
	<-stopped

	code, body := do(int(at.Load()), "GET", 0)
	require.Equal(t, 200, code)
	var stored []int
	require.NoError(t, json.Unmarshal(body, &stored))
	require.Len(t, stored, int(acknowledged.Load()))
	for i, n := range stored {
		require.Equal(t, i, n)
	}
}
