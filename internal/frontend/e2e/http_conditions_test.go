package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

const nextOffset = "Stream-Next-Offset"

// header makes a request, and returns one header of the response.
func (a *linesAPI) header(key string, code int, method, path, body string, headers ...string) string {
	a.t.Helper()
	_, h := a.want(code, method, path, body, headers...)
	require.NotEmpty(a.t, h.Get(key), "%s of %s %s", key, method, path)
	return h.Get(key)
}

func TestIfMatch(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(204, "POST", "stream/a", "0", "If-Match", "-1")
	a.want(412, "POST", "stream/a", "x", "If-Match", "-1")
	for name, current := range map[string]func() string{
		"an offset":        func() string { return a.header(nextOffset, 200, "HEAD", "stream/a", "") },
		"a quoted offset":  func() string { return `"` + a.header(nextOffset, 200, "GET", "entries/a", "") + `"` },
		"HEAD's tag":       func() string { return a.header("ETag", 200, "HEAD", "stream/a", "") },
		"GET's tag":        func() string { return a.header("ETag", 200, "GET", "stream/a", "") },
		"a filter's tag":   func() string { return a.header("ETag", 200, "GET", "stream/a?where=false", "") },
		"PUT's tag":        func() string { return a.header("ETag", 200, "PUT", "stream/a", "") },
		"POST's tag":       func() string { return a.header("ETag", 204, "POST", "stream/a", "1") },
		"the tag of a 412": func() string { return a.header("ETag", 412, "POST", "stream/a", "x", "If-Match", `"other"`) },
	} {
		for path, stored := range map[string]int{"stream/a": 204, "entries/a": 200} {
			tag := current()
			a.want(412, "POST", path, `{"data":"x"}`, "If-Match", "W/"+tag)
			a.want(400, "POST", path, `{"data":"x"}`, "If-Match", tag+", "+tag)
			end := a.header(nextOffset, stored, "POST", path, `{"data":2}`, "If-Match", tag)
			require.Equal(t, end, a.header(nextOffset, 412, "POST", path, `{"data":"x"}`, "If-Match", tag), name)
			a.want(412, "POST", path, "", "If-Match", tag, "Stream-Closed", "true")
		}
	}
	a.want(204, "POST", "stream/a", "3", "If-Match", "*")
	a.want(404, "POST", "stream/b", "x", "If-Match", "*")
	a.want(400, "POST", "stream/a", "x", "If-Match", "")
	text, h := a.want(200, "GET", "stream/a", "")
	require.NotContains(t, text, "x")

	before := h.Get(nextOffset)
	end := a.header(nextOffset, 204, "POST", "stream/a", "4", "If-Match", before, "Stream-Closed", "true")
	a.want(409, "POST", "stream/a", "x", "If-Match", before)
	a.want(412, "POST", "stream/a", "", "If-Match", before, "Stream-Closed", "true")
	a.want(204, "POST", "stream/a", "", "If-Match", end, "Stream-Closed", "true")
}

func TestIfMatchOfADeletedStream(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(201, "PUT", "stream/s", "old")
	_, old := a.want(200, "GET", "stream/s", "")
	a.want(204, "DELETE", "stream/s", "")
	end := a.header(nextOffset, 201, "PUT", "stream/s", "new")
	for _, tag := range []string{old.Get(nextOffset), old.Get("ETag")} {
		require.Equal(t, end, a.header(nextOffset, 412, "POST", "stream/s", "x", "If-Match", tag, "Content-Type", "application/octet-stream"))
	}
}

func TestIfMatchWithAProducer(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	post := func(code int, seq, body, tag string) string {
		t.Helper()
		return a.header(nextOffset, code, "POST", "stream/a", body, "If-Match", tag, "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", seq)
	}
	start := a.header(nextOffset, 200, "HEAD", "stream/a", "")
	own := post(200, "0", "1", start)
	end := a.header(nextOffset, 204, "POST", "stream/a", "2")
	require.Equal(t, own, post(204, "0", "1", start), "the answer to a repeat must not pass over another client's entry")
	post(412, "0", "x", end)
	require.Equal(t, end, post(412, "1", "x", own))
	post(200, "1", "3", end)
	text, _ := a.want(200, "GET", "stream/a", "")
	require.Equal(t, "123", text)
}

func TestRepeatIsNotToldThatNothingWasStored(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	large := `{"data":"` + strings.Repeat("x", 2000) + `"}`
	for _, route := range []struct {
		name   string
		stored int
	}{{"stream", 204}, {"entries", 200}} {
		log := a.create(route.name, wpd.LogConfig{})
		path := route.name + "/" + route.name
		producer := []string{"Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", "0"}
		a.want(route.stored, "POST", path, large, "If-Match", "-1")
		a.want(200, "POST", path, large, producer...)
		require.NoError(t, log.Configure(t.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax = 1000 }))

		a.want(413, "POST", path, large)
		a.want(204, "POST", path, large, producer...)
		text, _ := a.want(412, "POST", path, large, "If-Match", "-1")
		require.Contains(t, text, "an earlier attempt may be stored")
		require.NotContains(t, text, "nothing was stored")
	}
}

// TestIfMatchAfterMarkersAndValues: a read ends at the tail, whatever is there.
func TestIfMatchAfterMarkersAndValues(t *testing.T) {
	a := newLinesAPI(t, node.Config{Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}})
	appendAfterRead := func(path string) {
		t.Helper()
		a.want(204, "POST", "stream/a", "1", "If-Match", a.header(nextOffset, 200, "GET", path, ""))
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(a.KafkaAddr().String()), kgo.TransactionalID("x"), kgo.TransactionTimeout(time.Hour))
	require.NoError(t, err)
	defer producer.Close()
	w, err := a.log.Writer(t.Context())
	require.NoError(t, err)
	for _, path := range []string{"stream/a", "entries/a"} {
		for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "a"}).FirstErr())
			a.want(412, "POST", "stream/a", "x", "If-Match", a.header(nextOffset, 200, "GET", path+"?strict=false", ""))
			require.NoError(t, producer.EndTransaction(t.Context(), outcome))
			for open := true; open && t.Context().Err() == nil; {
				_, h := a.want(200, "HEAD", "stream/a", "")
				open = h.Get("Log-Open-Transaction") != ""
			}
			appendAfterRead(path)
		}
	}
	_, err = w.AppendValue(t.Context(), strings.NewReader(strings.Repeat("v", 1200<<10)), nil)
	require.NoError(t, err)
	appendAfterRead("entries/a?large_values")
	require.NoError(t, w.Close())
}

func TestCreateOnlyIfAbsent(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	end := a.header(nextOffset, 201, "PUT", "stream/s", "1", "If-None-Match", "*")
	require.Equal(t, end, a.header(nextOffset, 412, "PUT", "stream/s", "1", "If-None-Match", "*"))
	a.want(204, "DELETE", "stream/s", "", "If-Match", "*")
	a.want(404, "DELETE", "stream/s", "", "If-Match", "*")
}

func TestOtherConditionsAreRefused(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	tag := a.header("ETag", 200, "HEAD", "stream/a", "")
	const date = "Thu, 01 Jan 2015 00:00:00 GMT"
	never := [][2]string{{"If-None-Match", tag}, {"If-Unmodified-Since", date}, {"If-Modified-Since", date}, {"If-Range", tag}, {"If", "([" + tag + "])"}}
	notAppend := append([][2]string{{"If-Match", tag}, {"Stream-Seq", "1"}, {"Producer-Epoch", "1"}}, never...)
	none := append([][2]string{{"If-Match", "*"}, {"If-None-Match", "*"}}, notAppend...)
	for route, conditions := range map[string][][2]string{
		"POST /v1/stream/a":                            append([][2]string{{"If-None-Match", "*"}}, never...),
		"POST /v1/entries/a":                           never,
		"PUT /v1/stream/new":                           append([][2]string{{"If-Match", "*"}, {"If-Match", tag}}, never...),
		"DELETE /v1/stream/a":                          notAppend,
		"POST /v1/cursor/c/a":                          none,
		"PUT /v1/cursor/c/a?offset=now":                none,
		"DELETE /v1/cursor/c/a":                        none,
		"POST /v1/subscription/s/pull?log=a":           none,
		"POST /v1/subscription/s/answer?log=a":         none,
		"POST /v1/subscription/s/skip?log=a":           none,
		"PUT /v1/subscription/s?log=a":                 none,
		"DELETE /v1/subscription/s?log=a":              none,
		"POST /ui/api/wpd.log.v1.LogService/DeleteLog": none,
		"PUT /loglevel":                                none,
	} {
		method, path, _ := strings.Cut(route, " ")
		for _, c := range conditions {
			text, _ := a.want(400, method, path, `{"data":1}`, c[0], c[1], "Content-Type", "application/json")
			require.Contains(t, text, "cannot honour "+c[0], route)
		}
	}
	require.Equal(t, tag, a.header("ETag", 200, "HEAD", "stream/a", ""))
	a.want(404, "HEAD", "stream/new", "")
	a.want(200, "GET", "stream/a", "", "If-Modified-Since", date)
}

func TestBrowsersMaySendIfMatch(t *testing.T) {
	const origin = "https://app.example.com"
	a := newLinesAPI(t, node.Config{HTTPAPI: node.HTTPAPIConfig{CORSOrigins: origin}})
	require.Contains(t, a.header("Access-Control-Allow-Headers", 204, "OPTIONS", "stream/a", "", "Origin", origin), "If-Match")
	require.Contains(t, a.header("Access-Control-Expose-Headers", 412, "POST", "stream/a", "x", "Origin", origin, "If-Match", "other"), nextOffset)
}
