package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/filter"
	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/api"
)

// getRequest is the query of a read.
type getRequest struct {
	from   fragment.LSN // 0: the first LSN left
	now    bool         // from the tail
	live   string       // empty, liveLongPoll or liveEvents
	cursor uint64

	filter    *filter.Filter // nil: none
	filterTag string
}

const (
	liveLongPoll = "long-poll"
	liveEvents   = "sse"
)

func parseGet(rawQuery string, header http.Header) (q getRequest, err error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return q, badRequest("the query is malformed: %.200v", err)
	}
	if q.filter, q.filterTag, err = parseWhere(query); err != nil {
		return q, err
	}
	q.live = query.Get("live")
	q.cursor, _ = strconv.ParseUint(query.Get("cursor"), 10, 53) // it only varies the URL for caches
	offsets := query["offset"]
	if id := header.Get("Last-Event-ID"); id != "" && q.live == liveEvents {
		offsets = []string{id} // an EventSource reconnects with its first URL
	}
	switch {
	case query.Has("live") && q.live != liveLongPoll && q.live != liveEvents:
		return q, badRequest("live is %.40q, want %s or %s", q.live, liveLongPoll, liveEvents)
	case len(offsets) > 1:
		return q, badRequest("offset is given %d times, want it once", len(offsets))
	case len(offsets) == 0 && q.live != "":
		return q, badRequest("a live read needs an offset: -1 for the beginning, now for the end, or a Stream-Next-Offset")
	case len(offsets) == 0, offsets[0] == "-1":
	case offsets[0] == "now":
		q.now = true
	default:
		q.from, err = ParseOffset(offsets[0])
	}
	return q, err
}

func (st stream) isJSON() bool { return mediaType(st.ContentType) == jsonType }

func (s *Server) get(w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodHead {
		return s.head(w, r)
	}
	q, err := parseGet(r.URL.RawQuery, r.Header)
	if err != nil {
		return err
	}
	st, state, err := s.open(r.Context(), r.PathValue("name"), true)
	switch {
	case err != nil:
		return err
	case q.now, q.from == 0 && st.First >= state.Tail:
		q.from = state.Tail
	case q.from > state.Tail:
		return badRequest("the offset is beyond the stream's end, %s", Offset(state.Tail))
	}
	if q.live == liveEvents {
		return s.events(w, r, st, state, q)
	}
	c, state, err := s.poll(r.Context(), st, state, q)
	if err != nil {
		return err
	}
	defer c.release()
	s.answerRead(w, r, st, state, q, c)
	return nil
}

func (s *Server) answerRead(w http.ResponseWriter, r *http.Request, st stream, state streams.Result, q getRequest, c *chunk) {
	h, atEnd := w.Header(), c.to >= state.Tail
	closed := atEnd && state.Closed
	setPosition(h, c.to, closed)
	if atEnd {
		h.Set("Stream-Up-To-Date", "true")
	}
	if q.live != "" && !closed {
		h.Set("Stream-Cursor", nextCursor(q.cursor))
	}
	if q.filter != nil {
		h.Set("Filter-Counts", countsOf(q.filter))
		if warnings := warningsOf(q.filter); warnings != "" {
			h.Set("Filter-Warnings", warnings)
		}
	}
	h.Set("Cache-Control", "no-store")
	if q.live != "" && c.entries == 0 && atEnd {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if !q.now {
		// The time of creation tells apart the logs of two clusters that had the same address.
		tag := fmt.Sprintf(`"%d-%x:%d:%d:%.1s%.1s%s"`, st.ID, st.Created, c.from, c.to, strconv.FormatBool(atEnd), strconv.FormatBool(closed), q.filterTag)
		h.Set("ETag", tag)
		h.Set("Cache-Control", s.cacheControl(st, atEnd))
		if match := r.Header.Get("If-None-Match"); match == "*" || strings.Contains(match, tag) {
			w.WriteHeader(http.StatusNotModified)
			return
		}
	}
	h.Set("Content-Type", cmp.Or(st.ContentType, defaultType))
	h.Set("Content-Disposition", "attachment")
	h.Set("Content-Length", strconv.Itoa(len(c.data)))
	_, _ = w.Write(c.data) // a client that has left
}

// cacheControl lets caches keep only what cannot change. A response that says "up to date"
// is revalidated, and so is one that renews or outlives a time to live.
func (s *Server) cacheControl(st stream, atEnd bool) string {
	switch {
	case atEnd, st.Expiry(1) != 0:
		return "private, no-cache"
	case s.cfg.TokensRequired:
		return "private, max-age=60, stale-while-revalidate=300"
	}
	return "public, max-age=60, stale-while-revalidate=300"
}

func (s *Server) head(w http.ResponseWriter, r *http.Request) error {
	st, state, err := s.open(r.Context(), r.PathValue("name"), false)
	if err != nil {
		return err
	}
	h := w.Header()
	setPosition(h, state.Tail, state.Closed)
	h.Set("Content-Type", cmp.Or(st.ContentType, defaultType))
	h.Set("Cache-Control", "no-store")
	if st.TTL != nil {
		h.Set("Stream-TTL", strconv.FormatInt(*st.TTL, 10))
	}
	if st.ExpiresAt != nil {
		h.Set("Stream-Expires-At", time.UnixMicro(int64(*st.ExpiresAt)).UTC().Format(time.RFC3339Nano))
	}
	return nil
}

// The protocol's cursors count intervals since a fixed time.
const (
	cursorEpoch     = 1728432000 // Unix time
	cursorInterval  = 20         // seconds
	cursorJitterMax = 3600 / cursorInterval
)

// nextCursor returns a cursor above the client's, so that its next URL is new to any cache.
func nextCursor(client uint64) string {
	cursor := uint64(max(time.Now().Unix()-cursorEpoch, 0)) / cursorInterval
	if client >= cursor {
		cursor = client + 1 + rand.Uint64N(cursorJitterMax)
	}
	return strconv.FormatUint(cursor, 10)
}

const (
	// A response ends with the first slice of the log that takes it past chunkBytes, so that
	// the next one fetches no slice again. It ends within a slice only past chunkBytesMax.
	chunkBytes    = 4 << 20
	chunkBytesMax = 16 << 20
	// freeBytes of each response are outside the budget, so that slow readers of large
	// responses cannot starve those who follow the tail.
	freeBytes = 16 << 10
)

// chunk is the entries [from, to), or those of them that match, as a response's body.
type chunk struct {
	from, to fragment.LSN
	data     []byte
	entries  int            // in data
	filter   *filter.Filter // nil: none
	workEnd  uint64         // of the filter
	s        *Server
	held     int // of the budget for responses
}

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// release ends the use of the chunk.
func (c *chunk) release() {
	c.s.responses.Release(int64(c.held))
	*c = chunk{data: c.data[:0]}
	chunks.Put(c)
}

// read returns the first part of the entries [from, to). from 0 is the first LSN left.
func (s *Server) read(ctx context.Context, st stream, from, to fragment.LSN, f *filter.Filter) (*chunk, error) {
	c := chunks.Get().(*chunk)
	c.s, c.from, c.to = s, from, from
	if f != nil {
		c.filter, c.workEnd = f, f.Work()+chunkWork
		defer f.Release()
	}
	isJSON := st.isJSON()
	if isJSON {
		c.data = append(c.data, '[')
	}
	// An error behind some entries is left for the next request to meet.
	if err := c.fill(ctx, st.ID, to, isJSON); err != nil && c.from == c.to {
		c.release()
		return nil, err
	}
	if isJSON {
		c.data = append(c.data, ']')
	}
	if cap(c.data) > 4*max(len(c.data), freeBytes) { // a slow reader must not keep far more than the budget counts
		large := c.data
		c.data = bytes.Clone(large)
		chunks.Put(&chunk{data: large[:0]})
	}
	return c, nil
}

func (c *chunk) fill(ctx context.Context, log fragment.LogID, to fragment.LSN, isJSON bool) error {
	if c.from == to {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	request := api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(c.from), To: to, Level: api.Level{AtLeast: to - 1}}
	if c.from == 0 {
		request.From = api.FromEarliest
	}
	source, err := c.s.cfg.Logs.Read(ctx, request)
	if errs.Has[*api.BeyondTailError](err) { // the writer has these entries
		return fmt.Errorf("%w: this node is behind: %v", api.ErrUnavailable, err)
	} else if err != nil {
		return err
	}
	defer source.Close()
	c.from, c.to = source.Position(), source.Position()
	for c.to < to && len(c.data) < chunkBytes && !c.workDone() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		part, err := source.Next(ctx)
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: this node is behind", api.ErrUnavailable)
		} else if err != nil {
			return err
		}
		for _, b := range part.Batches {
			if len(c.data) >= chunkBytesMax || c.workDone() {
				return nil
			}
			if err := c.add(log, b, part.To, isJSON); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *chunk) workDone() bool { return c.filter != nil && c.filter.Work() >= c.workEnd }

// add takes the entries of a batch from c.to up to an LSN.
func (c *chunk) add(log fragment.LogID, b fragment.Batch, to fragment.LSN, isJSON bool) error {
	if more := len(c.data) + b.RawLen() - freeBytes - c.held; more > 0 {
		if !c.s.responses.TryAcquire(int64(more)) {
			return &api.BusyError{What: "too many bytes of responses are waiting for their readers"}
		}
		c.held += more
	}
	lost := func(err error) error {
		return &api.DataLossError{Log: log, From: c.to, To: min(b.To(), to), Object: "(a batch in memory)", Err: err}
	}
	if err := b.Verify(log); err != nil {
		return lost(err)
	}
	entries, err := b.Entries()
	if err != nil {
		return lost(err)
	}
	for lsn := b.From(); lsn < min(b.To(), to) && !c.workDone(); lsn++ {
		e, ok := entries.Next()
		if !ok {
			return lost(entries.Err())
		}
		if lsn < c.to {
			continue
		}
		if c.filter != nil {
			if matched, err := c.filter.Match(api.Match{Entry: e, LSN: lsn, Time: b.Time()}); err != nil {
				return err
			} else if !matched {
				c.to = lsn + 1
				continue
			}
		}
		if isJSON && c.entries > 0 {
			c.data = append(c.data, ',')
		}
		// What was posted is valid. Other clients can append any bytes, which must not break the array.
		if isJSON && b.Producer() != 0 && !(json.Valid(e.Data) && utf8.Valid(e.Data)) {
			if rest, ok := bytes.CutPrefix(e.Data, []byte("\ufeff")); ok && json.Valid(rest) && utf8.Valid(rest) {
				e.Data = rest // as a filter sees it
			} else {
				e.Data, _ = json.Marshal(string(e.Data)) // a string always encodes
			}
		}
		c.data, c.to, c.entries = append(c.data, e.Data...), lsn+1, c.entries+1
	}
	return nil
}
