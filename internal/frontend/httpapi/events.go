package httpapi

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// heartbeat is how often an idle event stream gets a comment, which keeps proxies from closing it.
const heartbeat = 20 * time.Second

// An event stream reads eventsChunkMin at first, and more only while its client takes each
// chunk within eventsChunkTime. A slow client so holds little memory.
const (
	eventsChunkMin  = 256 << 10
	eventsChunkTime = time.Second
)

// events serves a read as server-sent events.
func (s *Server) events(w http.ResponseWriter, r *http.Request, st stream, state streams.Result, q getRequest) error {
	ctx, most := r.Context(), eventsChunkMin
	c, err := s.read(ctx, st, q.from.next, state.Tail, q, most)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache, no-store")
	h.Set("X-Accel-Buffering", "no") // for nginx
	st.setPartitions(h)
	text := st.isJSON() || strings.HasPrefix(mediaType(st.ContentType), "text/")
	if !text {
		h.Set("Stream-SSE-Data-Encoding", "base64")
	}
	out, cursor := http.NewResponseController(w), nextCursor(q.cursor)
	// A failed write makes all later ones fail, so only Flush is checked.
	send := func(write func()) bool {
		write()
		return out.Flush() == nil
	}
	f := s.follow(st, state)
	defer f.stop(st)
	for end := time.Now().Add(eventsTimeMax); err == nil; {
		at, began := c.to, time.Now()
		sent := send(func() { writeEvents(w, st, c, text, state, cursor) })
		c.release()
		if most = min(2*most, chunkBytesMax); at >= state.Tail || time.Since(began) > eventsChunkTime {
			most = eventsChunkMin
		}
		if !sent || at >= state.Tail && state.Closed {
			return nil
		}
		for at >= state.Tail && !state.Closed && err == nil {
			state, err = f.next(ctx, st, q.warner, state, heartbeat)
			if idle := at >= state.Tail && !state.Closed; idle && (time.Now().After(end) || !send(func() { _, _ = io.WriteString(w, ":\n\n") })) {
				return nil
			}
		}
		if time.Now().After(end) {
			return nil
		}
		if err == nil {
			c, err = s.read(ctx, st, at, state.Tail, q, most)
		}
		if s.ctx.Err() != nil && err == nil {
			c.release()
			err = errShutdown
		}
	}
	switch code, why := s.describe(r, err); {
	case code == http.StatusUnauthorized, code == http.StatusForbidden: // the link or token has ended
		send(func() { _ = writeErrorEvent(w, code, why, "") })
	case !errors.Is(err, api.ErrClosed): // the client reconnects, and gets the status then. The comment is for people
		send(func() { _, _ = fmt.Fprintf(w, ": %q\n\n", why) })
	}
	return nil
}

// writeEvents writes a data event for each piece of a chunk, and a control event behind each.
// A chunk without entries gets a control event alone.
func writeEvents(w io.Writer, st stream, c *chunk, text bool, state streams.Result, cursor string) {
	for ; len(c.pieces) > 0; c.drop() {
		p := c.pieces[0]
		if c.isJSON {
			p.data[0] = '['
			p.data = append(p.data, ']')
		}
		if len(c.pieces) == 1 {
			p.to = c.to
		}
		writeData(w, p.data, text, c.warner.offset(st, p.to))
		if len(c.pieces) > 1 {
			writeControl(w, st, c, p.to, state, cursor)
		}
	}
	writeControl(w, st, c, c.to, state, cursor)
}

// writeData gives the event an id too, so that an EventSource that is cut off before the
// control event does not get the entries again.
func writeData(w io.Writer, data []byte, text bool, id string) {
	_, _ = io.WriteString(w, "event: data\n")
	if text {
		writeLines(w, data)
	} else {
		_, _ = io.WriteString(w, "data:")
		e := base64.NewEncoder(base64.StdEncoding, w)
		_, _ = e.Write(data)
		_ = e.Close()
		_, _ = io.WriteString(w, "\n")
	}
	_, _ = io.WriteString(w, "id:"+id+"\n\n")
}

func writeControl(w io.Writer, st stream, c *chunk, next fragment.LSN, state streams.Result, cursor string) {
	offset, fields := c.warner.offset(st, next), `"streamCursor":"`+cursor+`"`
	switch {
	case next >= state.Tail && state.Closed:
		fields = `"streamClosed":true,"upToDate":true`
	case next >= state.Tail:
		fields += `,"upToDate":true`
	}
	fields += c.warner.controlFields(heldAt(next, state), state)
	if c.filter != nil {
		fields += `,"filterCounts":` + countsOf(c.filter)
		if warnings := warningsOf(c.filter); warnings != "" {
			fields += `,"filterWarnings":` + warnings
		}
	}
	_, _ = io.WriteString(w, "event: control\ndata:{\"streamNextOffset\":\""+offset+`",`+fields+"}\nid:"+offset+"\n\n")
}

// writeLines writes text as data lines. CR, LF and CRLF all end a line of an event stream,
// so each begins a new data line, and no text can end the event.
func writeLines(w io.Writer, text []byte) {
	for {
		end := bytes.IndexAny(text, "\r\n")
		line := text
		if end >= 0 {
			line = text[:end]
		}
		field := "data:"
		if len(line) > 0 && line[0] == ' ' {
			field = "data: " // readers drop one space
		}
		_, _ = io.WriteString(w, field)
		_, _ = w.Write(line)
		_, _ = io.WriteString(w, "\n")
		if end < 0 {
			return
		}
		if bytes.HasPrefix(text[end:], []byte("\r\n")) {
			end++
		}
		text = text[end+1:]
	}
}
