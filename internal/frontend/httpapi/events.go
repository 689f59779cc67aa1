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

	"github.com/wpd-io/wpd/internal/streams"
	"github.com/wpd-io/wpd/wal/api"
)

// heartbeat is how often an idle event stream gets a comment, which keeps proxies from closing it.
const heartbeat = 20 * time.Second

// events serves a read as server-sent events.
func (s *Server) events(w http.ResponseWriter, r *http.Request, st stream, state streams.Result, q getRequest) error {
	ctx := r.Context()
	c, err := s.read(ctx, st, q.from, state.Tail, q.filter)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-cache, no-store")
	h.Set("X-Accel-Buffering", "no") // for nginx
	text := st.isJSON() || strings.HasPrefix(mediaType(st.ContentType), "text/")
	if !text {
		h.Set("Stream-SSE-Data-Encoding", "base64")
	}
	out, cursor := http.NewResponseController(w), nextCursor(q.cursor)
	// A failed write makes all later ones fail, so only Flush is checked.
	send := func(write func()) bool {
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		write()
		return out.Flush() == nil
	}
	f := s.follow(st, state)
	defer f.stop()
	for end := time.Now().Add(eventsTimeMax); err == nil; {
		at := c.to
		sent := send(func() { writeEvents(w, c, text, state, cursor) })
		c.release()
		if !sent || at >= state.Tail && state.Closed {
			return nil
		}
		for at >= state.Tail && !state.Closed && err == nil {
			state, err = f.next(ctx, state, heartbeat)
			if idle := at >= state.Tail && !state.Closed; idle && (time.Now().After(end) || !send(func() { _, _ = io.WriteString(w, ":\n\n") })) {
				return nil
			}
		}
		if time.Now().After(end) {
			return nil
		}
		if err == nil {
			c, err = s.read(ctx, st, at, state.Tail, q.filter)
		}
		if s.ctx.Err() != nil && err == nil {
			c.release()
			err = errShutdown
		}
	}
	// The client reconnects, and gets the status then. The comment is for people.
	if !errors.Is(err, api.ErrClosed) {
		_, why := s.describe(r, err)
		send(func() { _, _ = fmt.Fprintf(w, ": %q\n\n", why) })
	}
	return nil
}

// writeEvents writes a chunk's data event, if it has entries, and its control event.
func writeEvents(w io.Writer, c *chunk, text bool, state streams.Result, cursor string) {
	put := func(s string) { _, _ = io.WriteString(w, s) }
	if c.entries > 0 {
		put("event: data\n")
		if text {
			writeLines(w, c.data)
		} else {
			put("data:")
			e := base64.NewEncoder(base64.StdEncoding, w)
			_, _ = e.Write(c.data)
			_ = e.Close()
			put("\n")
		}
		put("\n")
	}
	offset, fields := Offset(c.to), `"streamCursor":"`+cursor+`"`
	switch {
	case c.to >= state.Tail && state.Closed:
		fields = `"streamClosed":true,"upToDate":true`
	case c.to >= state.Tail:
		fields += `,"upToDate":true`
	}
	if c.filter != nil {
		fields += `,"filterCounts":` + countsOf(c.filter)
		if warnings := warningsOf(c.filter); warnings != "" {
			fields += `,"filterWarnings":` + warnings
		}
	}
	put("event: control\ndata:{\"streamNextOffset\":\"" + offset + `",` + fields + "}\nid:" + offset + "\n\n")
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
