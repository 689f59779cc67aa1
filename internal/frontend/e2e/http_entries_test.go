package e2e

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/node"
)

// linesAPI is a node with the log "a", which was not created over HTTP.
type linesAPI struct {
	*node.Node
	t      *testing.T
	log    *wpd.Log
	client *http.Client
}

func newLinesAPI(t *testing.T, c node.Config) *linesAPI {
	c.Bucket, c.HTTPListen, c.HTTPAPI.Enabled = "mem://", "127.0.0.1:0", true
	n, err := node.Open(t.Context(), c)
	require.NoError(t, err)
	a := &linesAPI{Node: n, t: t, client: &http.Client{Transport: &http.Transport{DisableCompression: true}}}
	t.Cleanup(func() {
		a.client.CloseIdleConnections()
		require.NoError(t, n.Close())
	})
	a.log = a.create("a", wpd.LogConfig{})
	return a
}

func (a *linesAPI) create(name string, c wpd.LogConfig) *wpd.Log {
	l, err := a.Client().Create(a.t.Context(), name, c)
	require.NoError(a.t, err)
	return l
}

// open makes a request below /v1/, unless path begins with a slash. headers are keys and values in turn.
func (a *linesAPI) open(code int, method, path, body string, headers ...string) *http.Response {
	a.t.Helper()
	if !strings.HasPrefix(path, "/") {
		path = "/v1/" + path
	}
	r, err := http.NewRequestWithContext(a.t.Context(), method, "http://"+a.HTTPAddr().String()+path, strings.NewReader(body))
	require.NoError(a.t, err)
	for ; len(headers) > 0; headers = headers[2:] {
		r.Header.Set(headers[0], headers[1])
	}
	response, err := a.client.Do(r)
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = response.Body.Close() })
	if response.StatusCode != code {
		text, _ := io.ReadAll(response.Body)
		a.t.Fatalf("%s %s: status %d, want %d: %.300s", method, path, response.StatusCode, code, text)
	}
	return response
}

func (a *linesAPI) want(code int, method, path, body string, headers ...string) (string, http.Header) {
	a.t.Helper()
	response := a.open(code, method, path, body, headers...)
	text, err := io.ReadAll(response.Body)
	require.NoError(a.t, err)
	return string(text), response.Header
}

func (a *linesAPI) says(code int, method, path, body, text string) {
	a.t.Helper()
	got, _ := a.want(code, method, path, body)
	require.Contains(a.t, got, text)
}

// numbered returns the lines of entries whose data are the numbers from first to last.
func numbered(first, last int) string {
	var b strings.Builder
	for i := first; i <= last; i++ {
		fmt.Fprintf(&b, `{"data":%d}`+"\n", i)
	}
	return b.String()
}

// values returns one field of each line.
func values(t *testing.T, lines, field string) string {
	var all []string
	for line := range strings.Lines(lines) {
		var o map[string]any
		require.NoError(t, json.Unmarshal([]byte(line), &o), line)
		all = append(all, fmt.Sprint(o[field]))
	}
	return strings.Join(all, " ")
}

func TestEntriesSelection(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.says(200, "GET", "entries/a", "", "")
	a.says(200, "POST", "entries/a", numbered(1, 8), `{"first_lsn":1,"count":8}`)
	between := time.Now().Add(time.Millisecond)
	time.Sleep(time.Until(between))
	a.says(200, "POST", "entries/a", numbered(9, 12), `{"first_lsn":9,"count":4}`)
	require.NoError(t, a.log.Trim(t.Context(), 3))
	even := "where=" + url.QueryEscape("int(text) % 2 == 0")
	for query, want := range map[string]string{
		"": "3 4 5 6 7 8 9 10 11 12", "from=11": "11 12", "from=-3": "10 11 12", "from=tail": "", "from=13": "", "from=-100&to=5": "3 4",
		"from=5&to=5": "", "to=1": "", "from=11&to=99": "11 12", "limit=2": "3 4", "from=-1h&limit=1": "3", "from=2200-01-01": "",
		"from=" + between.UTC().Format(time.RFC3339Nano): "9 10 11 12",
		even: "4 6 8 10 12", even + "&limit=2&from=5": "6 8", "follow&limit=1": "3", "follow=true&from=11&to=13": "11 12", "follow=false&from=12": "12",
	} {
		text, h := a.want(200, "GET", "entries/a?"+query, "")
		require.Equal(t, want, values(t, text, "data"), query)
		require.Equal(t, want, values(t, text, "lsn"), query)
		require.Equal(t, "application/x-ndjson", h.Get("Content-Type"))
	}
	for query, says := range map[string]string{
		"from=0": "want earliest", "from=14": "14", "from=2026-02-30": "no such date", "to=0": "from 1 on", "limit=-1": "decimal", "from=5&to=4": "before from",
		"where=": "empty", "where=size+%3E": "column 7", "follow=maybe": "true or false", "offset=-1": "unknown", "from=3&from=4": "repeated",
	} {
		a.says(400, "GET", "entries/a?"+query, "", says)
	}
	a.says(410, "GET", "entries/a?from=2", "", "trimmed")
	a.says(404, "GET", "entries/b", "", "not found")
	_, h := a.want(200, "GET", "entries/a?where="+url.QueryEscape(`headers["regoin"] == "eu"`), "")
	require.Contains(t, h.Get("Filter-Warnings"), "regoin")
	a.want(200, "HEAD", "entries/a?follow", "")
}

func TestEntriesPositionsBelongToOneLog(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(200, "POST", "entries/a", numbered(1, 4))
	_, h := a.want(200, "GET", "entries/a?limit=3", "")
	positions := []string{"from=" + h.Get("Stream-Next-Offset"), "from=4&life=" + h.Get("Log-Life")}
	for _, p := range positions {
		text, _ := a.want(200, "GET", "entries/a?"+p, "")
		require.Equal(t, "4", values(t, text, "lsn"))
	}
	a.want(204, "DELETE", "stream/a", "")
	a.create("a", wpd.LogConfig{})
	a.want(200, "POST", "entries/a", numbered(1, 5))
	for _, p := range positions {
		a.says(410, "GET", "entries/a?"+p, "", "another stream")
	}
}

// Each record is one element.
func TestKafkaRecordsInJSONStream(t *testing.T) {
	var c node.Config
	c.Kafka.Listen = "127.0.0.1:0"
	a := newLinesAPI(t, c)
	a.want(201, "PUT", "stream/j", "", "Content-Type", "application/json")
	producer, err := kgo.NewClient(kgo.SeedBrokers(a.KafkaAddr().String()), kgo.DefaultProduceTopic("j"))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	var records []*kgo.Record
	for _, value := range []string{`{"a":1}`, "1,2", "", "\ufeff[]"} {
		records = append(records, kgo.StringRecord(value))
	}
	require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	text, _ := a.want(200, "GET", "stream/j", "")
	require.Equal(t, `[{"a":1},"1,2","",[]]`, text)
}

func TestEntriesPost(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(200, "POST", "entries/a", "\ufeff"+`{"data":"two\nlines"}`+"\r\n\n"+`{"headers":{"k":"v","k":"w"},"data":{"a": 1}}`+"\n"+`{"data_b64":"/wA="}`)
	var want strings.Builder
	var entries []wpd.Entry
	for e, err := range a.log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err)
		require.NoError(t, jsonlines.WriteEntry(&want, nil, &e))
		entries = append(entries, wpd.Entry{Headers: e.Headers, Data: e.Data})
	}
	require.Equal(t, []wpd.Entry{
		{Data: []byte("two\nlines")},
		{Headers: []wpd.Header{{Key: "k", Value: []byte("v")}, {Key: "k", Value: []byte("w")}}, Data: []byte(`{"a": 1}`)},
		{Data: []byte{0xff, 0}},
	}, entries)
	text, _ := a.want(200, "GET", "entries/a", "")
	require.Equal(t, want.String(), text)
	a.says(200, "POST", "entries/a", text, `{"first_lsn":4,"count":3}`)

	// More than a batch comes before the line that is refused.
	a.says(400, "POST", "entries/a", numbered(1, 2500)+"{oops", "line 2501")
	a.says(413, "POST", "entries/a", numbered(1, 2500)+`{"data":"`+strings.Repeat("x", 1<<20+1)+`"}`, "line 2501")
	a.says(413, "POST", "entries/a", strings.Repeat(`{"data":0}`+"\n", 100_001), "several requests")
	a.says(400, "POST", "entries/a", "\n", "no entry")
	a.says(400, "POST", "entries/a?if_tail=7", numbered(1, 1), "unknown")
	a.says(200, "POST", "entries/a", numbered(1, 2500), `{"first_lsn":7,"count":2500}`)

	producer := []string{"Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "0"}
	a.want(200, "POST", "entries/a", numbered(1, 1), producer...)
	a.want(204, "POST", "entries/a", numbered(1, 1), producer...)
	text, _ = a.want(200, "GET", "entries/a?from=-1", "")
	require.Equal(t, "2507", values(t, text, "lsn"))

	a.create("json", wpd.LogConfig{ContentType: "application/json"})
	a.says(400, "POST", "entries/json", `{"data":[1]}`+"\n"+`{"data":"{oops"}`, "line 2")
	a.want(200, "POST", "entries/json", numbered(1, 12))
	a.says(200, "GET", "stream/json", "", "[1,2,3,4,5,6,7,8,9,10,11,12]")
}

// What was posted under another content type was not checked, and must not break the array.
func TestRetypedStream(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(201, "PUT", "stream/s", "{oops", "Content-Type", "text/plain")
	_, h := a.want(200, "GET", "stream/s", "")
	l, err := a.Client().Log(t.Context(), "s")
	require.NoError(t, err)
	require.NoError(t, l.Configure(t.Context(), func(c *wpd.LogConfig) { c.ContentType = "application/json" }))
	_, err = l.Fork(t.Context(), "fork", wpd.ForkOptions{})
	require.NoError(t, err)
	for _, name := range []string{"s", "fork"} {
		text, _ := a.want(200, "GET", "stream/"+name, "", "If-None-Match", h.Get("ETag"))
		require.Equal(t, `["{oops"]`, text)
	}
	_, h = a.want(200, "GET", "stream/s?where="+url.QueryEscape("time < now()"), "")
	require.Empty(t, h.Get("ETag"), "the result changes with the clock")
	require.Equal(t, "no-store", h.Get("Cache-Control"))
}

func TestEntriesFollow(t *testing.T) {
	for _, encoding := range []string{"identity", "gzip"} {
		a := newLinesAPI(t, node.Config{})
		follow := func(name string) *bufio.Reader {
			response := a.open(200, "GET", "entries/"+name+"?follow&where="+url.QueryEscape(`text != "2"`), "", "Accept-Encoding", encoding)
			if encoding != "gzip" {
				return bufio.NewReader(response.Body)
			}
			require.Equal(t, "gzip", response.Header.Get("Content-Encoding"))
			r, err := gzip.NewReader(response.Body)
			require.NoError(t, err)
			return bufio.NewReader(r)
		}
		next := func(r *bufio.Reader, field string) string {
			line, err := r.ReadString('\n')
			require.NoError(t, err)
			return values(t, line, field)
		}
		r := follow("a")
		a.want(200, "POST", "entries/a", numbered(1, 2))
		require.Equal(t, "1", next(r, "data"))
		a.want(200, "POST", "entries/a", numbered(3, 3))
		require.Equal(t, "3", next(r, "data"))
		a.want(204, "POST", "entries/a", "", "Stream-Closed", "true")
		rest, err := io.ReadAll(r)
		require.NoError(t, err, "a closed log ends the response")
		require.Empty(t, strings.TrimSpace(string(rest)))
		a.says(409, "POST", "entries/a", numbered(4, 4), "closed")

		a.create("b", wpd.LogConfig{})
		r = follow("b")
		a.want(204, "DELETE", "stream/b", "")
		require.Equal(t, "404", next(r, "status"))
		_, err = io.ReadAll(r)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "the response must not look complete")
	}
}

func TestEntriesLargeRead(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	line := `{"data":"` + strings.Repeat("some text ", 100) + `"}` + "\n"
	for range 3 {
		a.want(200, "POST", "entries/a", strings.Repeat(line, 1000))
	}
	plain, h := a.want(200, "GET", "entries/a", "", "Accept-Encoding", "gzip;q=0, br")
	require.Empty(t, h.Get("Content-Encoding"))
	require.Equal(t, values(t, numbered(1, 3000), "data"), values(t, plain, "lsn"))
	packed, _ := a.want(200, "GET", "entries/a", "", "Accept-Encoding", "br, GZIP; q=0.5")
	require.Less(t, len(packed), len(plain)/5)
	r, err := gzip.NewReader(strings.NewReader(packed))
	require.NoError(t, err)
	unpacked, err := io.ReadAll(r)
	require.NoError(t, err)
	require.True(t, plain == string(unpacked))
}

func TestLogsAndPermissions(t *testing.T) {
	file := filepath.Join(t.TempDir(), "root.token")
	require.NoError(t, os.WriteFile(file, []byte("a-root-token-for-a-test"), 0o600))
	a := newLinesAPI(t, node.Config{Auth: node.AuthConfig{RootTokenFile: file}})
	a.create("shop/1", wpd.LogConfig{ContentType: "text/plain"})
	a.create("shop/2", wpd.LogConfig{})
	_, err := a.log.Fork(t.Context(), "shop/3", wpd.ForkOptions{})
	require.NoError(t, err)
	_, secret, err := a.Client().CreateToken(t.Context(), "reader", wpd.TokenConfig{Allow: []string{"read:shop/*"}})
	require.NoError(t, err)
	root, reader := []string{"Authorization", "Bearer a-root-token-for-a-test"}, []string{"Authorization", "Bearer " + secret}

	pages := func(path string, token []string) (names []string) {
		for path != "" {
			text, h := a.want(200, "GET", path, "", token...)
			names = append(names, values(t, text, "name"))
			path = strings.TrimSuffix(strings.TrimPrefix(h.Get("Link"), "<"), `>; rel="next"`)
		}
		return names
	}
	require.Equal(t, []string{"a shop/1", "shop/2 shop/3"}, pages("logs?limit=2", root))
	require.Equal(t, []string{"shop/1 shop/2", "shop/3"}, pages("logs?limit=2&prefix=shop/", root))
	require.Equal(t, []string{"shop/1 shop/2 shop/3"}, pages("logs", reader))
	require.Equal(t, []string{""}, pages("logs?prefix=a", reader))
	text, _ := a.want(200, "GET", "logs", "", reader...)
	require.Contains(t, text, `"content_type":"text/plain"`)
	require.Contains(t, text, `"fork":{"source":""`, "the token has no permission on the source")
	a.want(400, "GET", "logs?limit=1001", "", root...)
	for _, key := range []string{"prefix", "after"} {
		text, _ = a.want(400, "GET", "logs?"+key+"=user:ann+1", "", root...)
		require.Contains(t, text, "%2B")
		a.want(200, "GET", "logs?"+key+"=user:ann%2B1", "", root...)
	}

	a.want(401, "GET", "logs", "")
	a.want(403, "GET", "entries/a", "", reader...)
	a.want(403, "POST", "entries/shop/1", numbered(1, 1), reader...)
	following := a.open(200, "GET", "entries/shop/1?follow", "", reader...)
	require.NoError(t, a.Client().RevokeToken(t.Context(), "reader"))
	last, err := io.ReadAll(following.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Contains(t, string(last), "revoked")
}
