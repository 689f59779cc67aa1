package e2e

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// prefixLine has the fields of every kind of line in a read of a prefix.
type prefixLine struct {
	Log        string    `json:"log"`
	LogID      wpd.LogID `json:"log_id"`
	LSN        wpd.LSN   `json:"lsn"`
	Data       string    `json:"data"`
	DataB64    []byte    `json:"data_b64"`
	ValueBytes int64     `json:"value_bytes"`
	Position   string    `json:"position"`
	CaughtUp   bool      `json:"caught_up"`
	Error      string    `json:"error"`
	Status     int       `json:"status"`
	Resume     string    `json:"resume"`
}

func prefixLines(t *testing.T, text string) (lines []prefixLine) {
	for line := range strings.Lines(text) {
		var l prefixLine
		require.NoError(t, json.Unmarshal([]byte(line), &l), "%.200s", line)
		lines = append(lines, l)
	}
	return lines
}

// prefixPage returns the entries of one response by log, and its last line.
func (a *linesAPI) prefixPage(query string, headers ...string) (map[string][]prefixLine, prefixLine) {
	a.t.Helper()
	text, _ := a.want(200, "GET", "entries?"+query, "", headers...)
	lines := prefixLines(a.t, text)
	last := lines[len(lines)-1]
	require.NotEmpty(a.t, last.Position)
	logs := map[string][]prefixLine{}
	for _, l := range lines[:len(lines)-1] {
		require.NotEmpty(a.t, l.Log)
		logs[l.Log] = append(logs[l.Log], l)
	}
	return logs, last
}

// sentEvent is a server-sent event of a read of a prefix.
type sentEvent struct {
	name, id string
	prefixLine
}

type eventReader struct {
	t *testing.T
	*bufio.Reader
}

func eventsOf(t *testing.T, response *http.Response) eventReader {
	require.Equal(t, "text/event-stream", response.Header.Get("Content-Type"))
	return eventReader{t, bufio.NewReader(response.Body)}
}

// next returns the next event that has data, or false at the end of the stream.
func (r eventReader) next() (e sentEvent, ok bool) {
	for {
		line, err := r.ReadString('\n')
		if err == io.EOF {
			return e, false
		}
		require.NoError(r.t, err)
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		switch {
		case line == "\n" && ok:
			return e, true
		case field == "event":
			e.name = strings.TrimSpace(value)
		case field == "id":
			e.id = value
		case field == "data":
			e.prefixLine = prefixLines(r.t, value)[0]
			ok = true
		}
	}
}

// until returns the entries up to the first event of a name, and that event. An entry has no name.
func (r eventReader) until(name string) (entries []string, _ sentEvent) {
	for {
		e, ok := r.next()
		require.True(r.t, ok, "the stream has ended after %q", entries)
		if e.name == "" {
			entries = append(entries, fmt.Sprintf("%s %d %s", e.Log, e.LSN, e.Data))
		}
		if e.name == name {
			return entries, e
		}
	}
}

func TestPrefixInPages(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	one := a.create("account/1", wpd.LogConfig{})
	two := a.create("account/2", wpd.LogConfig{})
	a.want(200, "POST", "entries/a", numbered(1, 3))
	a.want(200, "POST", "entries/account/1", `{"data":"<ä>\r\n"}`+"\n"+`{"data_b64":"/w=="}`)
	const count = 60
	long := strings.Repeat("x", 100_000)
	for range 3 {
		a.want(200, "POST", "entries/account/2", strings.Repeat(`{"data":"`+long+`"}`+"\n", count/3))
	}

	got := map[string][]prefixLine{}
	last := prefixLine{Position: "earliest"}
	pages := 0
	for ; !last.CaughtUp; pages++ {
		require.Less(t, pages, 20)
		var logs map[string][]prefixLine
		logs, last = a.prefixPage("prefix=account/&from=" + last.Position)
		require.Less(t, len(logs["account/2"])*len(long), 5<<20)
		for name, lines := range logs {
			got[name] = append(got[name], lines...)
		}
	}
	require.Greater(t, pages, 1)
	require.Len(t, got, 2)
	require.Equal(t, []prefixLine{
		{Log: "account/1", LogID: one.ID(), LSN: 1, Data: "<ä>\r\n"},
		{Log: "account/1", LogID: one.ID(), LSN: 2, DataB64: []byte{0xff}},
	}, got["account/1"])
	require.Len(t, got["account/2"], count)
	for i, l := range got["account/2"] {
		require.True(t, l.LogID == two.ID() && l.LSN == wpd.LSN(i+1) && l.Data == long, "entry %d", i)
	}

	logs, tail := a.prefixPage("prefix=account/&from=tail")
	require.Empty(t, logs)
	require.True(t, tail.CaughtUp)
	three := a.create("account/3", wpd.LogConfig{})
	a.want(200, "POST", "value/account/3", strings.Repeat("v", 3<<20))
	logs, _ = a.prefixPage("prefix=account/&from=" + tail.Position)
	require.Len(t, logs["account/3"], 1)
	require.Equal(t, three.ID(), logs["account/3"][0].LogID)
	require.EqualValues(t, 3<<20, logs["account/3"][0].ValueBytes)

	packed, _ := a.want(200, "GET", "entries?prefix=account/1", "", "Accept-Encoding", "gzip")
	unpacked, err := gzip.NewReader(bytes.NewReader([]byte(packed)))
	require.NoError(t, err)
	text, err := io.ReadAll(unpacked)
	require.NoError(t, err)
	require.Contains(t, string(text), `"data":"<ä>\r\n"`)
}

func TestPrefixPositionIsExact(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	one := a.create("account/1", wpd.LogConfig{})
	a.want(200, "POST", "entries/account/1", numbered(1, 2))
	_, end := a.prefixPage("prefix=account/")
	_, tail := a.prefixPage("prefix=account/&from=tail")
	a.want(200, "POST", "entries/account/1", numbered(3, 8))
	_, err := a.Client().RunGC(t.Context())
	require.NoError(t, err)
	for _, from := range []string{end.Position, tail.Position} {
		logs, _ := a.prefixPage("prefix=account/&from=" + from)
		require.Len(t, logs["account/1"], 6)
		require.EqualValues(t, 3, logs["account/1"][0].LSN)
	}

	require.NoError(t, one.Trim(t.Context(), 8))
	text, header := a.want(410, "GET", "entries?prefix=account/&from="+end.Position, "")
	require.Contains(t, text, "strict=false")
	logs, _ := a.prefixPage("prefix=account/&from=" + header.Get("Stream-Next-Offset"))
	require.Equal(t, []prefixLine{{Log: "account/1", LogID: one.ID(), LSN: 8, Data: "8"}}, logs["account/1"])
	text, _ = a.want(200, "GET", "entries?prefix=account/&strict=false&from="+end.Position, "")
	require.Regexp(t, `"trimmed":\[{"log":"account/1",[^}]*"to_lsn":8}`, text)
}

func TestPrefixTellsOfDeletedAndExpiredLogs(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	_, start := a.prefixPage("prefix=account/")
	a.create("account/deleted", wpd.LogConfig{})
	a.want(200, "POST", "entries/account/deleted", numbered(1, 1))
	require.NoError(t, a.Client().Delete(t.Context(), "account/deleted"))
	a.want(201, "PUT", "stream/account/expired", "unread", "Content-Type", "text/plain", "Stream-TTL", "2")
	require.Eventually(t, func() bool {
		response, err := a.client.Head("http://" + a.HTTPAddr().String() + "/v1/stream/account/expired") // it does not renew
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusNotFound
	}, time.Minute, 100*time.Millisecond)

	text, _ := a.want(200, "GET", "entries?prefix=account/&from="+start.Position, "")
	require.Regexp(t, `"deleted_logs":.*"account/deleted"`, text)
	require.Regexp(t, `"deleted_logs":.*"account/expired"`, text)
	text, _ = a.want(200, "GET", "entries?prefix=account/&from="+prefixLines(t, text)[0].Position, "")
	require.NotContains(t, text, "deleted_logs")
}

func TestPrefixWithBadRequests(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	_, other := a.prefixPage("prefix=b")
	for query, says := range map[string]string{
		"":                                "prefix is missing",
		"prefix=a*":                       "without a wildcard",
		"prefix=a&prefix=b":               "repeated",
		"prefix=a&limit=1":                "unknown",
		"prefix=a&where=true":             "unknown",
		"prefix=a&from=":                  "want earliest, tail, or a position",
		"prefix=a&from=7":                 "only for one log",
		"prefix=a&from=-1h":               "only for one log",
		"prefix=a&from=nonsense":          "position",
		"prefix=a&from=" + other.Position: "prefix",
		"prefix=a&follow=maybe":           "true or false",
		"prefix=a&live=long-poll":         "want sse",
		"prefix=a&live=sse&follow=false":  "always follows",
	} {
		a.says(400, "GET", "entries?"+query, "", says)
	}
	for _, id := range []string{"nonsense", other.Position, other.Position + ".200"} {
		a.want(400, "GET", "entries?prefix=a&live=sse", "", "Accept", "text/event-stream", "Last-Event-ID", id)
	}
	a.want(200, "HEAD", "entries?prefix=a&follow", "")
}

func TestPrefixAsEvents(t *testing.T) {
	const origin = "https://app.example.com"
	a := newLinesAPI(t, node.Config{HTTPAPI: node.HTTPAPIConfig{CORSOrigins: origin}})
	a.create("account/1", wpd.LogConfig{})
	a.want(200, "POST", "entries/account/1", numbered(1, 2))
	const path = "entries?prefix=account/&live=sse&from=earliest"
	response := a.open(200, "GET", path, "", "Accept", "text/event-stream", "Origin", origin)
	require.Equal(t, origin, response.Header.Get("Access-Control-Allow-Origin"))
	events := eventsOf(t, response)
	entries, caughtUp := events.until("caught_up")
	require.Equal(t, []string{"account/1 1 1", "account/1 2 2"}, entries)
	require.Equal(t, caughtUp.Position, caughtUp.id)

	a.create("account/2", wpd.LogConfig{})
	a.want(200, "POST", "entries/a", numbered(1, 1))
	a.want(200, "POST", "entries/account/2", `{"data":"x\n\nid:forged"}`)
	entries, last := events.until("position")
	require.Equal(t, []string{"account/2 1 x\n\nid:forged"}, entries)
	require.NoError(t, response.Body.Close())

	a.want(200, "POST", "entries/account/1", numbered(3, 3))
	entries, _ = eventsOf(t, a.open(200, "GET", path, "", "Last-Event-ID", last.id)).until("caught_up")
	require.Equal(t, []string{"account/1 3 3"}, entries)
}

func TestPrefixFollowerEndsWithItsNode(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	body := bufio.NewReader(a.open(200, "GET", "entries?prefix=a&from=tail&follow", "").Body)
	next := func() prefixLine {
		line, err := body.ReadString('\n')
		require.NoError(t, err)
		return prefixLines(t, line)[0]
	}
	require.NotEmpty(t, next().Position)
	a.want(200, "POST", "entries/a", numbered(1, 1))
	for line := next(); line.Data != "1"; line = next() {
		require.NotEmpty(t, line.Position)
	}
	require.NoError(t, a.Close())
	rest, err := io.ReadAll(body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	lines := prefixLines(t, string(rest))
	require.NotEmpty(t, lines[len(lines)-2].Position)
	require.Equal(t, 503, lines[len(lines)-1].Status)
}

func TestPrefixNeedsAGrant(t *testing.T) {
	a := newLinesAPI(t, node.Config{Auth: withTokens(t)})
	token := func(name string, allow ...string) []string {
		_, secret, err := a.Client().CreateToken(t.Context(), name, wpd.TokenConfig{Allow: allow})
		require.NoError(t, err)
		return []string{"Authorization", "Bearer " + secret}
	}
	reader := token("reader", "read:account/*")
	a.create("account/1", wpd.LogConfig{})
	a.want(200, "POST", "entries/account/1", numbered(1, 1), "Authorization", "Bearer "+root)
	a.want(401, "GET", "entries?prefix=account/", "")
	a.want(403, "GET", "entries?prefix=account/", "", token("one", "read:account/1")...)
	a.want(403, "GET", "entries?prefix=account/", "", token("appender", "append:*")...)
	a.want(403, "GET", "entries?prefix=a", "", reader...)
	a.want(403, "GET", "entries?prefix=", "", reader...)
	a.want(400, "GET", "entries?prefix=account/&prefix=", "", reader...)
	logs, _ := a.prefixPage("prefix=account/", reader...)
	require.Len(t, logs["account/1"], 1)

	const path = "entries?prefix=account/&live=sse"
	events := eventsOf(t, a.open(200, "GET", path, "", reader...))
	events.until("caught_up")
	require.NoError(t, a.Client().RevokeToken(t.Context(), "reader"))
	_, failure := events.until("error")
	require.Contains(t, []int{401, 403}, failure.Status)
	_, more := events.next()
	require.False(t, more)
	resume := []string{"Accept", "text/event-stream", "Last-Event-ID", failure.id}
	a.want(401, "GET", path, "", append(reader, resume...)...)
	entries, _ := eventsOf(t, a.open(200, "GET", path, "", append(token("successor", "read:*"), resume...)...)).until("caught_up")
	require.Empty(t, entries)
}
