package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// take makes the caller the exclusive writer of a stream, and returns the header of its requests.
func (a *linesAPI) take(path string, headers ...string) []string {
	a.t.Helper()
	return []string{"Wpd-Writer", a.header("Wpd-Writer", 204, "POST", "writer/"+path, "", headers...)}
}

func (a *linesAPI) fenced(method, path, body string, headers ...string) {
	a.t.Helper()
	require.Equal(a.t, "true", a.header("Wpd-Fenced", 409, method, path, body, headers...))
}

func (a *linesAPI) holds(name, want string) {
	a.t.Helper()
	text, _ := a.want(200, "GET", "stream/"+name, "")
	require.Equal(a.t, want, text)
}

func producing(writer []string, seq string, more ...string) []string {
	return slices.Concat(writer, []string{"Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq", seq}, more)
}

func TestPrimary(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	start := a.header(nextOffset, 204, "POST", "stream/a", "0")
	_, taken := a.want(204, "POST", "writer/a?term=5", "")
	require.Equal(t, start, taken.Get(nextOffset))
	old := []string{"Wpd-Writer", taken.Get("Wpd-Writer")}

	end := a.header(nextOffset, 200, "POST", "stream/a", "1", producing(old, "0", "If-Match", start)...)
	require.Equal(t, end, a.header(nextOffset, 204, "POST", "stream/a", "1", producing(old, "0", "If-Match", start)...))
	a.want(412, "POST", "stream/a", "x", producing(old, "1", "If-Match", start)...)
	a.want(200, "POST", "entries/a", `{"data":"2"}`, old...)
	a.fenced("POST", "stream/a", "x")
	a.fenced("POST", "writer/a?term=4", "")
	a.fenced("POST", "writer/a", "")
	require.Equal(t, "no-store", a.header("Cache-Control", 204, "GET", "writer/a", "", old...), "a refused term fences nobody")
	a.want(204, "POST", "trim/a?offset="+start, "", old...)
	a.holds("a", "12")

	successor := a.take("a?term=5")
	a.want(200, "POST", "stream/a", "3", producing(successor, "1")...)
	a.fenced("POST", "stream/a", "x", producing(old, "1")...) // it is not a repeat of the successor's request
	a.fenced("POST", "stream/a", "x", old...)
	a.fenced("POST", "entries/a", `{"data":"x"}`, old...)
	a.fenced("POST", "stream/a", "", append(old, "Stream-Closed", "true")...)
	a.fenced("POST", "trim/a?offset="+end, "", old...)
	a.fenced("GET", "writer/a", "", old...)
	a.holds("a", "123")

	require.NoError(t, a.log.ReleaseExclusive(t.Context()))
	a.fenced("POST", "stream/a", "x", successor...)
	a.want(204, "POST", "stream/a", "4")
	a.holds("a", "1234")
}

func TestPrimaryDoesNotRepeatItsPredecessor(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	a.want(200, "POST", "stream/a", "a", producing(nil, "0")...)
	first := a.take("a?term=1")
	a.want(403, "POST", "stream/a", "x", producing(first, "0")...)
	a.want(200, "POST", "stream/a", "b", producing(first, "1")...)

	second := a.take("a?term=2")
	for _, path := range []string{"stream/a", "entries/a", "value/a"} {
		text, _ := a.want(403, "POST", path, `{"data":"x"}`, producing(second, "1")...)
		require.Contains(t, text, "a higher Producer-Epoch", path)
	}
	a.want(200, "POST", "stream/a", "c", producing(second, "2")...)
	a.want(200, "POST", "stream/a", "d", producing(second, "3")...)
	a.want(403, "POST", "stream/a", "x", producing(second, "1")...) // as if the later requests had overtaken it
	a.want(204, "POST", "stream/a", "c", producing(second, "2")...)

	nextEpoch := append(second, "Producer-Id", "p", "Producer-Epoch", "1", "Producer-Seq", "0")
	a.want(200, "POST", "stream/a", "e", nextEpoch...)
	a.want(204, "POST", "stream/a", "e", nextEpoch...)
	a.holds("a", "abcde")
}

func TestPrimariesOfHTTPAndGoFenceEachOther(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	overHTTP := a.take("a?term=18446744073709551614")
	inGo, err := a.log.Writer(t.Context(), wpd.ExclusiveAt64(1<<64-1))
	require.NoError(t, err)
	a.fenced("POST", "stream/a", "x", overHTTP...)
	a.says(409, "POST", "writer/a?term=18446744073709551614", "", "the log is at 18446744073709551615")
	a.says(200, "GET", "logs", "", `"term":18446744073709551615`)

	a.want(204, "POST", "stream/a", "1", a.take("a?term=18446744073709551615")...)
	_, err = inGo.Append(t.Context(), []byte("x"))
	require.ErrorAs(t, err, new(*wpd.FencedError))
	a.holds("a", "1")
}

func TestPrimaryOfADeletedStream(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	old := a.take("a?term=5")
	oldEnd := a.header(nextOffset, 204, "POST", "stream/a", "0", old...)
	a.want(204, "DELETE", "stream/a", "")
	a.want(404, "GET", "writer/a", "", old...)
	a.want(404, "POST", "writer/a", "")

	a.create("a", wpd.LogConfig{})
	successor := a.take("a?term=5") // it has the same generation
	end := a.header(nextOffset, 204, "POST", "stream/a", "1", successor...)
	a.want(410, "POST", "stream/a", "x", old...)
	a.want(410, "GET", "writer/a", "", old...)
	a.want(410, "POST", "trim/a?offset="+end, "", old...)
	a.want(410, "POST", "trim/a?offset="+oldEnd, "", successor...)
	a.holds("a", "1")
}

func TestPrimaryWithBadRequests(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	writer := a.take("a")
	end := a.header(nextOffset, 204, "POST", "stream/a", "1", writer...)
	for _, query := range []string{"term=", "term=-1", "term=1.0", "term=18446744073709551616", "term=1&term=2", "epoch=1"} {
		a.want(400, "POST", "writer/a?"+query, "")
	}
	a.want(400, "POST", "writer/a", "term=1")
	for _, header := range []string{"Wpd-Term", "If-Match", "Producer-Id", "Stream-Closed"} {
		a.want(400, "POST", "writer/a", "", header, "1")
		a.want(400, "POST", "trim/a?offset="+end, "", append(writer, header, "1")...)
	}
	for _, value := range []string{"", "1", "0" + writer[1][1:], "x" + writer[1], writer[1] + "_"} {
		a.want(400, "POST", "stream/a", "x", "Wpd-Writer", value)
	}
	a.want(400, "POST", "stream/a", "x", append(writer, "Wpd-Term", "1")...)
	for _, request := range []string{"POST writer/a", "PUT stream/b", "DELETE stream/a", "GET stream/a", "GET entries/a", "POST cursor/c/a"} {
		method, path, _ := strings.Cut(request, " ")
		a.want(400, method, path, "", writer...)
	}
	a.says(400, "GET", "writer/a", "", "Wpd-Writer is missing")
	a.says(400, "POST", "trim/a?offset="+end, "", "Wpd-Writer is missing")
	for _, query := range []string{"", "?offset=now", "?offset=2", "?offset=0000000000000000_0000000000000009"} {
		a.want(400, "POST", "trim/a"+query, "", writer...)
	}
	_, err := a.log.Hold(t.Context(), "audit", 1)
	require.NoError(t, err)
	_, held := a.want(409, "POST", "trim/a?offset="+end, "", writer...)
	require.Empty(t, held.Get("Wpd-Fenced"))

	a.want(204, "GET", "writer/a", "", writer...)
	a.want(200, "GET", "stream/a", "", "Wpd-Encrypt", "false")
	a.holds("a", "1")
}

func TestPrimaryNeedsPermissions(t *testing.T) {
	file := filepath.Join(t.TempDir(), "root.token")
	require.NoError(t, os.WriteFile(file, []byte("a-root-token-for-a-test"), 0o600))
	a := newLinesAPI(t, node.Config{Auth: node.AuthConfig{RootTokenFile: file}})
	token := func(permission string) []string {
		_, secret, err := a.Client().CreateToken(t.Context(), permission, wpd.TokenConfig{Allow: []string{permission + ":a"}})
		require.NoError(t, err)
		return []string{"Authorization", "Bearer " + secret}
	}
	reader, appender, trimmer := token("read"), token("append"), token("trim")
	a.want(403, "POST", "writer/a", "", reader...)
	writer := a.take("a", appender...)
	a.want(403, "GET", "writer/a", "", slices.Concat(writer, reader)...)
	end := a.header(nextOffset, 204, "POST", "stream/a", "1", slices.Concat(writer, appender)...)
	a.want(403, "POST", "trim/a?offset="+end, "", slices.Concat(writer, appender)...)
	a.want(204, "POST", "trim/a?offset="+end, "", slices.Concat(writer, trimmer)...)
}

func TestBrowsersMayBePrimaries(t *testing.T) {
	const origin = "https://app.example.com"
	a := newLinesAPI(t, node.Config{HTTPAPI: node.HTTPAPIConfig{CORSOrigins: origin}})
	require.Contains(t, a.header("Access-Control-Allow-Headers", 204, "OPTIONS", "trim/a", "", "Origin", origin), "Wpd-Writer")
	exposed := a.header("Access-Control-Expose-Headers", 204, "POST", "writer/a", "", "Origin", origin)
	require.Subset(t, strings.Split(exposed, ", "), []string{"Wpd-Writer", "Wpd-Fenced"})
}

// The HTTP listener needs real sockets, and so real time.
func TestPrimaryAtAnyNode(t *testing.T) {
	c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) {
		c.HTTPListen = "127.0.0.1:0"
		c.HTTPAPI.Enabled = true
	}))
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	at := func(i int) *linesAPI { return &linesAPI{Node: c.Node(i).Node(), t: t, client: client} }
	moveTo := func(i int) {
		_, err := at(i).MoveLog(t.Context(), "a", c.Node(i).Name)
		require.NoError(t, err)
	}
	at(0).create("a", wpd.LogConfig{})
	moveTo(0)
	old := at(1).take("a?term=4294967296")
	first := at(2).header(nextOffset, 200, "POST", "stream/a", "1", producing(old, "0")...)
	moveTo(1)
	at(0).want(204, "POST", "stream/a", "1", producing(old, "0")...)
	at(2).want(204, "POST", "stream/a", "2", old...)

	successor := at(0).take("a?term=4294967297")
	for i := range 3 {
		at(i).fenced("GET", "writer/a", "", old...)
		at(i).fenced("POST", "stream/a", "x", old...)
		at(i).fenced("POST", "trim/a?offset="+first, "", old...)
	}
	at(2).holds("a", "12")
	at(2).want(204, "POST", "trim/a?offset="+first, "", successor...)
	at(2).holds("a", "2")
}

// Two recoveries of one backup can give out the same generation.
func TestPrimaryOfAnotherRecovery(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	writer := a.take("a?term=4")
	same, ok := strings.CutSuffix(writer[1], "i1")
	require.True(t, ok, writer[1])
	other := []string{"Wpd-Writer", same + "i1048578"}
	a.fenced("GET", "writer/a", "", other...)
	a.fenced("POST", "stream/a", "x", other...)
	a.fenced("POST", "value/a", "x", other...)
	a.fenced("PUT", "snapshot/a?through=0", "x", other...)
	a.want(204, "POST", "stream/a", "1", writer...)
	a.holds("a", "1")
}
