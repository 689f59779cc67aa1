package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const (
	pullOfA   = "subscription/s/pull?log=a"
	answerOfA = "subscription/s/answer?log=a"
)

// pull returns the lines of a pull that gets entries.
func (a *linesAPI) pull(path string) string {
	a.t.Helper()
	lines, _ := a.want(200, "POST", path, "")
	return lines
}

func TestSubscriptionDeliversUntilDone(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	binary := strings.Repeat("////", 50_000) // its line is encoded in parts
	a.want(200, "POST", "entries/a", `{"key":"k","data":"one"}`+"\n"+`{"key":"k","data_b64":"`+binary+`"}`)
	answer := func(code int, line, more string) string {
		t.Helper()
		text, _ := a.want(code, "POST", answerOfA+"&receipt="+values(t, line, "receipt")+more, "")
		return text
	}

	first := a.pull(pullOfA + "&lease=1h")
	require.Regexp(t, `^\{"log":"a","log_id":\d+,"receipt":"[\w-]+","attempt":1,"lsn":1,"time":"[^"]+","key":"k",.*"data":"one"\}\n$`, first)
	a.want(204, "POST", pullOfA+"&wait=0s", "") // the second entry has the same key
	answer(204, first, "&outcome=working")
	answer(204, first, "&outcome=release")
	answer(204, a.pull(pullOfA), "&outcome=retry&delay=1d&error="+url.QueryEscape("no <mailbox>"))
	a.says(200, "GET", "subscription/s?log=a", "", `"attempts":1,"error":"no <mailbox>","retry_at":`)
	a.says(200, "PUT", "subscription/s?log=a", "", `"order":"key"`) // tries it again at once

	second := a.pull(pullOfA)
	require.Equal(t, "2", values(t, second, "attempt"))
	require.Contains(t, answer(409, first, "&outcome=working"), "late")
	late := fmt.Sprintf(`{"receipt":%q,"outcome":"working"}`+"\n", values(t, first, "receipt"))
	done := fmt.Sprintf(`{"receipt":%q,"outcome":"done"}`+"\n", values(t, second, "receipt"))
	a.says(200, "POST", answerOfA, late+"\n"+done, fmt.Sprintf(`{"late":[%q]}`, values(t, first, "receipt")))

	last := a.pull(pullOfA)
	require.True(t, values(t, last, "data_b64") == binary, "%.200s", last)
	answer(204, last, "&outcome=done")
	a.want(204, "POST", "stream/a", "", "Stream-Closed", "true")
	require.Equal(t, "true", a.header("Stream-Closed", 409, "POST", pullOfA, ""))
}

func TestSubscriptionOfAPrefixIsManaged(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.create("job/1", wpd.LogConfig{})
	a.want(200, "POST", "entries/job/1", numbered(1, 3))
	const s, source = "subscription/s", "?prefix=job/"

	lines, h := a.want(200, "POST", s+"/pull"+source+"&entries=10&run=10", "")
	require.Equal(t, "1 2 3", values(t, lines, "lsn"))
	receipt := strings.Fields(values(t, lines, "receipt"))[2]
	require.Equal(t, 3, strings.Count(lines, receipt))
	a.says(200, "POST", s+"/answer"+source, `{"receipt":"`+receipt+`","outcome":"retry","next_lsn":2,"delay":"1h"}`, `{"late":[]}`)
	a.says(200, "GET", "subscriptions?under=job/", "", `{"name":"s","prefix":"job/","id":`+h.Get("Subscription-Id"))
	others, _ := a.want(200, "GET", "subscriptions?under=other", "")
	require.Empty(t, others)

	skip := s + "/skip" + source + "&lsn=2&log_id=" + strings.Fields(values(t, lines, "log_id"))[0]
	a.want(204, "POST", skip, "")
	a.want(404, "POST", skip, "")
	require.Equal(t, "3", values(t, a.pull(s+"/pull"+source), "lsn"))
	a.want(400, "POST", s+"/pull"+source+"&order=none", "")
	a.says(200, "PUT", s+source+"&from=earliest&order=none", "", `"order":"none"`)
	require.Equal(t, "1", values(t, a.pull(s+"/pull"+source), "lsn"))

	a.want(204, "DELETE", s+source, "")
	a.want(404, "POST", s+"/pull"+source+"&id="+h.Get("Subscription-Id"), "")
	a.want(404, "GET", s+source, "")
}

func TestSubscriptionRefusesBadRequests(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	for _, c := range []struct{ method, path, body, says string }{
		{"POST", "subscription/s/pull", "", "either the parameter log or the parameter prefix"},
		{"POST", pullOfA + "&prefix=a", "", "either the parameter log or the parameter prefix"},
		{"POST", "subscription/s/pull?prefix=", "", "prefix is empty"},
		{"POST", "subscription/.s/pull?log=a", "", "name"},
		{"POST", pullOfA + "&wiat=1s", "", "repeated or unknown"},
		{"POST", pullOfA + "&wait=20", "", "want a duration"},
		{"POST", pullOfA + "&wait=2m", "", "want a duration"},
		{"POST", pullOfA + "&lease=0s", "", "want a duration"},
		{"POST", pullOfA + "&entries=4097", "", "from 1 to 4096"},
		{"POST", pullOfA + "&order=time", "", "want log, key or none"},
		{"POST", pullOfA + "&max_attempts=4294967297&dead_letters=b", "", "from 1 to 4294967295"},
		{"POST", pullOfA, "wait=1s", "takes no body"},
		{"POST", answerOfA, "", "want either one answer"},
		{"POST", answerOfA + "&outcome=done", `{"receipt":"r"}`, "want either one answer"},
		{"POST", answerOfA + "&outcome=done&receipt=", "", "the receipt is missing"},
		{"POST", answerOfA + "&receipt=r", "", "want done, retry, working or release"},
		{"POST", answerOfA + "&receipt=r&outcome=done&error=x", "", "belong to the outcome retry"},
		{"POST", answerOfA + "&receipt=r&outcome=retry&delay=-1s", "", "want a duration"},
		{"POST", answerOfA, "\n", "no answer"},
		{"POST", answerOfA, "\n" + `{"receipt":"r","outcom":"done"}`, "line 2: unknown field"},
		{"POST", "subscription/s/skip?prefix=a&lsn=1", "", "its log if the source is a prefix"},
		{"PUT", "subscription/s?log=a&from=", "", "from is empty"},
		{"GET", "subscriptions?prefix=a", "", "repeated or unknown"},
	} {
		a.says(400, c.method, c.path, c.body, c.says)
	}
	a.want(413, "POST", answerOfA, strings.Repeat(`{"receipt":"r","outcome":"done"}`+"\n", 4097))
	a.want(404, "POST", "subscription/s/pull?log=none", "")
	a.want(404, "GET", "subscription/s?log=a", "")

	a.want(204, "POST", pullOfA+"&wait=0s", "")
	a.says(400, "POST", answerOfA+"&receipt=r&outcome=done", "", "receipt")
}

func TestSubscriptionRefusesLinksPagesAndWeakTokens(t *testing.T) {
	a := newLinkAPI(t, node.Config{})
	a.create("chat/a", wpd.LogConfig{})
	a.asRoot(200, "POST", "entries/chat/a", numbered(1, 1))
	a.asRoot(200, "PUT", "subscription/s?log=chat/a&from=earliest", "")
	_, worker, err := a.Client().CreateToken(t.Context(), "worker", wpd.TokenConfig{Allow: []string{"read,cursor:chat/*"}})
	require.NoError(t, err)
	link, err := a.dial(wpd.WithToken(worker)).Link(t.Context(), linkBase, "chat/a", 0)
	require.NoError(t, err)
	_, linkQuery, _ := strings.Cut(link, "?")
	reader := a.token("reader")

	for _, route := range []string{
		"POST subscription/s/pull?log=chat/a",
		"POST subscription/s/answer?log=chat/a&receipt=r&outcome=done",
		"POST subscription/s/skip?log=chat/a&log_id=1&lsn=1",
		"PUT subscription/s?log=chat/a&from=tail",
		"DELETE subscription/s?log=chat/a",
		"GET subscription/s?log=chat/a",
		"GET subscriptions?under=chat/",
	} {
		method, path, _ := strings.Cut(route, " ")
		a.want(401, method, path, "")
		a.want(403, method, path+"&"+linkQuery, "", "Origin", otherPage)
		a.want(403, method, path, "", "Origin", otherPage, "Authorization", "Bearer "+worker)
		if method != "GET" {
			a.want(403, method, path, "", "Authorization", "Bearer "+reader)
		}
	}
	// A page can make a GET without an origin.
	a.asRoot(405, "GET", "subscription/s/pull?log=chat/a", "")
	line, _ := a.want(200, "POST", "subscription/s/pull?log=chat/a", "", "Authorization", "Bearer "+worker)
	require.Equal(t, "1", values(t, line, "attempt"))
}

func TestPullEndsWithItsClient(t *testing.T) {
	a := newLinesAPI(t, node.Config{Registerer: prometheus.NewRegistry()})
	get := func(path string) string {
		response, err := a.client.Get("http://" + a.HTTPAddr().String() + path)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		return string(text)
	}
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	r, err := http.NewRequestWithContext(ctx, "POST", "http://"+a.HTTPAddr().String()+"/v1/"+pullOfA+"&wait=1m", nil)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() {
		response, err := a.client.Do(r)
		if err == nil {
			err = response.Body.Close()
		}
		ended <- err
	}()
	require.Eventually(t, func() bool { return get("/v1/subscriptions") != "" }, 30*time.Second, 10*time.Millisecond)
	leave()
	require.ErrorIs(t, <-ended, context.Canceled)
	require.Eventually(t, func() bool {
		return strings.Contains(get("/metrics"), `wpd_http_requests_total{method="POST",status="abandoned"} 1`)
	}, 20*time.Second, 10*time.Millisecond)

	a.want(200, "POST", "entries/a", numbered(1, 1))
	require.Equal(t, "1", values(t, a.pull(pullOfA), "attempt"))
}
