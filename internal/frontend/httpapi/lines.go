package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// What the routes share that speak JSON Lines: /v1/entries and /v1/logs.

const linesType = "application/x-ndjson"

// parseParameters refuses a parameter that is unknown or repeated. A misspelt where or to must not
// give other entries than were meant.
func parseParameters(rawQuery string, known ...string) (url.Values, error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return nil, badRequest("the query is malformed: %.200v", err)
	}
	for key, values := range query {
		if len(values) > 1 || !slices.Contains(known, key) {
			return nil, badRequest("the parameter %.40q is repeated or unknown; this call takes %q", key, known)
		}
	}
	return query, nil
}

// parseCount reads a parameter that is a number from least on. It is 0 if it is absent.
func parseCount(query url.Values, key string, least uint64) (uint64, error) {
	if !query.Has(key) {
		return 0, nil
	}
	n, err := strconv.ParseUint(query.Get(key), 10, 63)
	if err != nil || n < least {
		return 0, badRequest("%s is %.40q; want a decimal number from %d on", key, query.Get(key), least)
	}
	return n, nil
}

// setNextPage links to the next page of a listing. The link is relative, so that it keeps a proxy's prefix.
func setNextPage(h http.Header, route string, query url.Values) {
	next := url.URL{Path: route, RawQuery: query.Encode()}
	h.Set("Link", "<"+next.String()+`>; rel="next"`)
}

// acceptsGzip reports whether Accept-Encoding names gzip, with a weight above 0.
func acceptsGzip(h http.Header) bool {
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Accept-Encoding"), ",")), ",") {
		if name, weight, _ := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q="); name == "gzip" {
			q, err := strconv.ParseFloat(weight, 64)
			return weight == "" || err == nil && q > 0
		}
	}
	return false
}

// linesWriter writes a response of JSON Lines, gzipped if the request asks for that. It keeps no
// buffer and no compression window between two writes, so an idle follower costs no memory.
type linesWriter struct {
	w      http.ResponseWriter
	gzip   *gzip.Writer // nil: none
	packed bytes.Buffer // what gzip has made
}

// newLinesWriter sets the headers of a response that will have the status 200.
func newLinesWriter(w http.ResponseWriter, r *http.Request) *linesWriter {
	h, l := w.Header(), &linesWriter{w: w}
	h.Set("Content-Type", linesType)
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // for nginx
	if acceptsGzip(r.Header) {
		h.Set("Content-Encoding", "gzip")
		l.gzip, _ = gzip.NewWriterLevel(&l.packed, gzip.StatelessCompression) // the level is valid
	}
	return l
}

// newEventsWriter is newLinesWriter for server-sent events.
func newEventsWriter(w http.ResponseWriter) *linesWriter {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache, no-store")
	h.Set("X-Accel-Buffering", "no") // for nginx
	return &linesWriter{w: w}
}

// write sends lines at once. With last, it ends the body. Its errors are those of the connection.
func (l *linesWriter) write(lines []byte, last bool) error {
	if l.gzip != nil {
		_, _ = l.gzip.Write(lines) // into memory
		if last {
			_ = l.gzip.Close()
		}
		lines, l.packed = l.packed.Bytes(), bytes.Buffer{}
	}
	if _, err := l.w.Write(lines); err != nil || last {
		return err
	}
	return http.NewResponseController(l.w).Flush()
}

// writeLine writes the line of an entry. That of a large value has only its size.
func writeLine(w io.Writer, source *jsonlines.Source, m *api.Match) error {
	var e wpd.Entry
	e.LSN = m.LSN
	e.Time = time.UnixMicro(int64(m.Time)).UTC()
	e.Headers = m.Headers
	e.Data = m.Data
	if _, large := largevalue.Of(m.Headers); large {
		return jsonlines.WriteValueSize(w, source, &e)
	}
	return jsonlines.WriteEntry(w, source, &e)
}
