package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/node"
)

// takeSharedQuota stands for heavy filters of callers without a stored token.
func takeSharedQuota(t *testing.T) (release func()) {
	cores := make([]readquota.Core, readquota.Cores())
	for i := range cores {
		cores[i] = auth.From(t.Context()).ReadQuota().Core()
		require.NoError(t, cores[i].Take(t.Context()))
	}
	release = sync.OnceFunc(func() {
		for i := range cores {
			cores[i].Release()
		}
	})
	t.Cleanup(release)
	return release
}

// request is one read. A body makes it a call of the console, which passes gRPC's methods to their handlers.
type request struct{ path, body string }

// status returns the status code, once the whole response has arrived.
func (q request) status(ctx context.Context, w *consoleWorld, token string) (int, error) {
	method := http.MethodGet
	if q.body != "" {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, w.url+q.path, strings.NewReader(q.body))
	if err != nil {
		return 0, err
	}
	r.Header.Set("Content-Type", "application/json")
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := w.client.Do(r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response.StatusCode, err
}

func TestSearchesWaitForTheirReadQuota(t *testing.T) {
	for _, token := range []string{"", root} {
		var c node.Config
		if token != "" {
			c.Auth = withTokens(t)
		}
		w := open(t, c)
		x := createTopic(t, w.Node, 1)
		x.append(0, keyed("k", "v"))
		where := "where=" + url.QueryEscape("size > 0")
		page := fmt.Sprintf(`{"topic":"t","id":"%d"`, x.ids[0])
		const records, filterEntries = "/ui/api/console/TopicRecords", "/ui/api/wpd.log.v1.FilterService/FilterEntries"
		replays := []request{
			{path: "/v1/entries/t~0"},
			{path: "/v1/stream/t~0?offset=-1"},
			{"/ui/api/" + readEntries, `{"log":"t~0"}`},
			{records, page + "}"},
		}
		searches := []request{
			{path: "/v1/entries/t~0?" + where},
			{path: "/v1/stream/t~0?offset=-1&" + where},
			{filterEntries, `{"log":"t~0","where":"size > 0"}`},
			{filterEntries, `{"log":"t~0","countOnly":true}`},
			{records, page + `,"where":"size > 0"}`},
			{records, page + `,"key":"aw=="}`},
		}
		answered := func(q request, token string) {
			code, err := q.status(t.Context(), w, token)
			require.NoError(t, err, q)
			require.Equal(t, http.StatusOK, code, q)
		}
		waiting := func(want int) {
			require.Eventually(t, func() bool { return readquota.Waiting() == int64(want) }, time.Minute, time.Millisecond)
		}

		release := takeSharedQuota(t)
		for _, q := range replays {
			answered(q, token)
		}
		if token != "" {
			other := w.token("other", wpd.TokenConfig{}, "read:*")
			for _, q := range searches {
				answered(q, other)
			}
		}

		abandoned, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		clients.Go(func() { _, _ = searches[0].status(abandoned, w, token) }) // it is cancelled
		waiting(1)
		cancel()
		waiting(0)

		var succeeded atomic.Int64
		for _, q := range searches {
			clients.Go(func() {
				if code, err := q.status(t.Context(), w, token); err == nil && code == http.StatusOK {
					succeeded.Add(1)
				}
			})
		}
		waiting(len(searches))
		release()
		clients.Wait()
		require.EqualValues(t, len(searches), succeeded.Load())
		takeSharedQuota(t)() // no search has kept a core
	}
}

func TestFullMemoryRefusesOnlyNewProducers(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	post := func(code int, producer, sequence string) string {
		text, _ := a.want(code, "POST", "stream/a", "x", "Content-Type", "application/octet-stream",
			"Producer-Id", producer, "Producer-Epoch", "0", "Producer-Seq", sequence)
		return text
	}
	appendAs := func(opts ...wpd.WriterOption) error {
		w, err := a.log.Writer(t.Context(), opts...)
		if err != nil {
			return err
		}
		_, err = w.Append(t.Context(), []byte("x"))
		return errors.Join(err, w.Close())
	}
	shortage := func() string {
		s, err := a.Status(t.Context())
		require.NoError(t, err)
		return s.GetMemoryShortage()
	}
	var inUse atomic.Int64
	memlimit.Set(&memlimit.Limit{Total: 512 << 20, InUseMax: 324 << 20, InUse: inUse.Load})
	defer memlimit.Set(nil)
	post(200, "old", "0")
	require.NoError(t, appendAs(wpd.ProducerID("old")))
	opened, err := a.log.Writer(t.Context())
	require.NoError(t, err)
	require.Empty(t, shortage())

	inUse.Store(400 << 20)
	require.Equal(t, "400 MiB are in use, and a memory_limit of 512 MiB allows 324 MiB", shortage())
	require.Greater(t, memlimit.Used(), 1.0)
	var busy *wpd.BusyError
	require.ErrorAs(t, appendAs(wpd.ProducerID("new")), &busy)
	require.ErrorAs(t, appendAs(), &busy)
	require.Contains(t, post(503, "new", "0"), "no memory for a new producer")
	post(200, "old", "1")
	require.NoError(t, appendAs(wpd.ProducerID("old")))
	_, err = opened.Append(t.Context(), []byte("x"))
	require.NoError(t, errors.Join(err, opened.Close()))

	inUse.Store(300 << 20)
	post(200, "new", "0")
	require.NoError(t, appendAs(wpd.ProducerID("new")))

	inUse.Store(400 << 20)
	require.NoError(t, appendAs(wpd.ProducerID("successor"), wpd.Exclusive()))
}
