package e2e

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

// scrollBack returns the LSNs of each page, up to the one that has no next.
func (a *linesAPI) scrollBack(path, from string) (pages []string) {
	a.t.Helper()
	for from != "" {
		body, header := a.want(200, "GET", path+"&backward&from="+from, "")
		pages = append(pages, values(a.t, body, "lsn"))
		from = header.Get("Stream-Next-Offset")
	}
	return pages
}

func TestEntriesBackward(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	require.Equal(t, []string{""}, a.scrollBack("entries/a?limit=3", "tail"))
	a.want(200, "POST", "entries/a", numbered(1, 8))
	body, _ := a.want(200, "GET", "entries/a?backward&limit=2", "")
	require.Equal(t, "8 7", values(t, body, "data"))
	require.Equal(t, []string{"8 7 6", "5 4 3", "2 1"}, a.scrollBack("entries/a?limit=3", "tail"))
	require.Equal(t, []string{"4 3", "2 1"}, a.scrollBack("entries/a?limit=2", "5"))
	require.Equal(t, []string{"8 7 6", "5 4"}, a.scrollBack("entries/a?limit=3&to=4", "tail"))
	require.Equal(t, []string{"6 4", "2"}, a.scrollBack("entries/a?limit=2&where=lsn%252==0", "8"))

	for query, says := range map[string]string{
		"":                      "needs a limit",
		"limit=1001":            "needs a limit",
		"limit=1&follow":        "cannot follow",
		"limit=1&live=sse":      "cannot follow",
		"limit=1&from=-5":       "starts at tail",
		"limit=1&from=earliest": "starts at tail",
		"limit=1&from=2&to=3":   "never reaches",
		"limit=1&from=20":       "beyond",
	} {
		a.says(400, "GET", "entries/a?backward&"+query, "", says)
	}

	_, header := a.want(200, "GET", "entries/a?backward&limit=1", "")
	_, early := a.want(200, "GET", "entries/a?backward&limit=1&from=3", "")
	require.NoError(t, a.log.Trim(t.Context(), 4))
	require.Equal(t, []string{"8 7 6", "5 4"}, a.scrollBack("entries/a?limit=3", "tail"))
	require.Equal(t, []string{""}, a.scrollBack("entries/a?limit=1", "3"), "the history ends at a trim")
	require.Equal(t, []string{""}, a.scrollBack("entries/a?limit=1&where=true", early.Get("Stream-Next-Offset")))
	a.says(410, "GET", "entries/a?backward&limit=1&from=3&to=1", "", "trimmed")
	require.NoError(t, a.Client().Delete(t.Context(), "a"))
	a.create("a", wpd.LogConfig{})
	a.want(200, "POST", "entries/a", numbered(1, 8))
	a.says(410, "GET", "entries/a?backward&limit=1&from="+header.Get("Stream-Next-Offset"), "", "another stream")
}

func TestStreamRefusesTheParametersOfEntries(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	for _, query := range []string{"backward", "from=-1", "to=2", "limit=1", "follow", "life=1"} {
		a.says(400, "GET", "stream/a?"+query, "", "/v1/entries")
	}
	a.want(200, "GET", "stream/a?offset=-1&foo=bar", "")
}

func TestBackwardPageIsBounded(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	for range 7 {
		a.want(200, "POST", "entries/a", `{"data":"`+strings.Repeat("x", 900<<10)+`"}`)
	}
	pages := a.scrollBack("entries/a?limit=1000", "tail")
	require.Greater(t, len(pages), 1)
	require.Equal(t, "7 6 5 4 3 2 1", strings.Join(pages, " "))
}

func TestEntriesCountLargeValuesOnce(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	w, err := a.create("v", wpd.LogConfig{EntryBytesMax: 263}).Writer(t.Context())
	require.NoError(t, err)
	a.want(200, "POST", "entries/v", numbered(1, 1))
	lsn, err := w.AppendValue(t.Context(), bytes.NewReader(make([]byte, 600)), nil)
	require.NoError(t, err)
	require.EqualValues(t, 5, lsn)
	a.want(200, "POST", "entries/v", numbered(6, 7))
	broken := errors.New("broken")
	_, err = w.AppendValue(t.Context(), io.MultiReader(bytes.NewReader(make([]byte, 500)), iotest.ErrReader(broken)), nil)
	require.ErrorIs(t, err, broken)
	require.NoError(t, w.Close())

	for query, want := range map[string]string{"from=-2": "6 7", "from=-3&large_values": "5 6 7", "from=-4&large_values": "1 5 6 7"} {
		body, _ := a.want(200, "GET", "entries/v?"+query, "")
		require.Equal(t, want, values(t, body, "lsn"), query)
	}
	require.Equal(t, []string{"7 6 5", "1"}, a.scrollBack("entries/v?limit=3&large_values", "tail"))
	body, header := a.want(200, "GET", "entries/v?backward&limit=3", "")
	require.Equal(t, "7 6", values(t, body, "lsn"))
	a.says(400, "GET", "entries/v?backward&limit=3&from="+header.Get("Stream-Next-Offset"), "", "LSN 5 is a large value")
}

func TestLastEntriesThenLiveAsEvents(t *testing.T) {
	a := newLinesAPI(t, node.Config{})
	const path = "entries/a?from=-2&live=sse"
	_, atStart := eventsOf(t, a.open(200, "GET", path, "")).until("position")
	a.want(200, "POST", "entries/a", numbered(1, 4))
	got, _ := eventsOf(t, a.open(200, "GET", path, "", "Last-Event-ID", atStart.id)).until("caught_up")
	require.Len(t, got, 4, "a reconnection does not count anew")

	events := eventsOf(t, a.open(200, "GET", path, ""))
	got, _ = events.until("caught_up")
	require.Equal(t, []string{" 3 3", " 4 4"}, got)
	a.want(200, "POST", "entries/a", numbered(5, 6))
	got, fifth := events.until("")
	require.Equal(t, []string{" 5 5"}, got)
	got, _ = eventsOf(t, a.open(200, "GET", "entries/a?live=sse&from="+fifth.id, "")).until("caught_up")
	require.Equal(t, []string{" 6 6"}, got)

	got, end := eventsOf(t, a.open(200, "GET", path+"&to=6", "")).until("end")
	require.Equal(t, []string{" 5 5"}, got)
	a.want(204, "GET", path+"&to=6", "", "Last-Event-ID", end.id)
	a.says(400, "GET", path+"&limit=1", "", "takes no limit")
	a.want(400, "GET", path, "", "Last-Event-ID", "-5")

	require.NoError(t, a.Client().Delete(t.Context(), "a"))
	_, failure := events.until("error")
	a.want(404, "GET", path, "", "Last-Event-ID", failure.id)
}
