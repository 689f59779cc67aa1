package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/streams"
)

// getRequest is the query of a read.
type getRequest struct {
	from   position // zero: the first LSN left
	now    bool     // from the tail
	live   string   // empty, liveLongPoll or liveEvents
	cursor uint64
	warner *warner

	filter    *filter.Filter // nil: none
	filterTag string
}

const (
	liveLongPoll = "long-poll"
	liveEvents   = "sse"
)

// entriesOnlyParameters choose the entries at /v1/entries. Ignoring one would give other entries than were meant.
// All other unknown parameters are ignored, because the protocol's clients may add their own.
var entriesOnlyParameters = []string{"backward", "from", "to", "limit", "follow", "life"}

func parseGet(rawQuery string, header http.Header) (q getRequest, err error) {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return q, badRequest("the query is malformed: %.200v", err)
	}
	for _, key := range entriesOnlyParameters {
		if query.Has(key) {
			return q, badRequest("/v1/stream does not take the parameter %s, and reads forward from offset; use /v1/entries/NAME", key)
		}
	}
	if q.filter, q.filterTag, err = parseWhere(query); err != nil {
		return q, err
	}
	q.warner = &warner{}
	if q.warner.strict, err = parseStrict(query); err != nil {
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
		q.warner.deletions.Start(api.FromEarliest)
	case offsets[0] == "now":
		q.now = true
	default:
		q.from, err = parsePosition(offsets[0])
		q.warner.deletions.NeededFrom = q.from.neededFrom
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
	if err == nil {
		_, err = s.locate(r.Context(), st, q.from)
	}
	if err == nil {
		err = q.warner.checkWhole(st, q.live != "")
	}
	switch {
	case err != nil:
		return err
	case q.now, q.from.next == 0 && st.First >= state.Tail:
		q.from.next = state.Tail
	case q.from.next > state.Tail+state.Unstable:
		return badRequest("the offset is beyond the stream's end, %s", st.offset(state.Tail))
	}
	if q.live == liveEvents {
		return s.events(w, r, st, state, q)
	}
	c, state, err := s.poll(r.Context(), st, state, q)
	// A client reads on until it is up to date. So only a request that gets no further must wait for a transaction.
	cutShort := err == nil && q.warner.strict && q.live == "" && !q.now && heldAt(c.to, state)
	if cutShort && c.from == c.to {
		c.release()
		c, state, err = s.pollAfterTransactions(r.Context(), st, state, q)
		cutShort = false
	}
	if err != nil {
		return err
	}
	defer c.release()
	c.upToDate = c.to >= state.Tail && !cutShort
	s.answerRead(w, r, st, state, q, c)
	return nil
}

// pollAfterTransactions is poll once the open transactions have ended. Later ones may hold back only later entries.
func (s *Server) pollAfterTransactions(ctx context.Context, st stream, state streams.Result, q getRequest) (*chunk, streams.Result, error) {
	if err := s.awaitTransactions(ctx, st, state); err != nil {
		return nil, state, err
	}
	asking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	state, err := s.cfg.Logs.Do(asking, streams.Request{Log: st.ID})
	if err != nil {
		return nil, state, err
	}
	return s.poll(ctx, st, state, q)
}

func (s *Server) answerRead(w http.ResponseWriter, r *http.Request, st stream, state streams.Result, q getRequest, c *chunk) {
	h, atEnd := w.Header(), c.upToDate
	closed := atEnd && state.Closed
	held := heldAt(c.to, state)
	st.setPosition(h, c.to, closed)
	h.Set("Stream-Next-Offset", q.warner.offset(st, c.to))
	q.warner.setHeaders(h, held, state)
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
	if q.live != "" && len(c.pieces) == 0 && atEnd {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if !q.now && (q.filter == nil || !q.filter.UsesClock()) {
		if st.Retyped {
			q.filterTag += ":" + digest([]byte(st.ContentType))
		}
		if st.Incarnation > 1 { // a restore can give the same LSNs to other entries
			q.filterTag += ":i" + strconv.FormatUint(st.Incarnation, 10)
		}
		if history := st.historyAt(c.to).Ending(c.to); history != "" { // and so can a copy of the bucket
			q.filterTag += ":" + history
		}
		if c.cleaned != 0 { // each cleaning can leave fewer entries in the same LSNs
			q.filterTag += fmt.Sprintf(":c%x", c.cleaned)
		}
		if held { // a 304 would not take the warning out of a cached response
			q.filterTag += ":held"
		}
		// endOfRead parses the tag.
		tag := fmt.Sprintf(`"%s%d:%d:%.1s%.1s%s"`, st.readTagPrefix(), c.from, c.to, strconv.FormatBool(atEnd), strconv.FormatBool(closed), q.filterTag)
		h.Set("ETag", tag)
		h.Set("Cache-Control", s.cacheControl(r, st, atEnd || held))
		if match := r.Header.Get("If-None-Match"); match == "*" || strings.Contains(match, tag) {
			w.WriteHeader(http.StatusNotModified)
			return
		}
	}
	h.Set("Content-Type", cmp.Or(st.ContentType, defaultType))
	h.Set("Content-Disposition", "attachment")
	h.Set("Content-Length", strconv.Itoa(c.length()))
	_ = c.writeTo(w) // a client that has left
}

// cacheControl lets caches keep only what cannot change. A response that ends at the tail or at
// an open transaction is revalidated, and so is one that renews or outlives a time to live.
func (s *Server) cacheControl(r *http.Request, st stream, atEnd bool) string {
	switch {
	case st.Encrypted: // a cache would keep plain text, also after an erasure
		return "no-store"
	case s.mux.GoesByLink(r): // a cache would keep the link, and answer it after its end
		return "no-store"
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
	st.setTail(h, state.Tail, state.Closed)
	new(warner).setHeaders(h, heldAt(state.Tail, state), state)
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
