package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

// reconnectMillis is how long an EventSource waits before it asks again.
const reconnectMillis = 1000

// eventSourceWriter answers a browser's EventSource. That closes for good at any status but 200, shows no status to
// its page, and reconnects when a stream ends. So an error that will pass becomes an event stream with only a comment,
// and with errorEvents any other becomes one with an error event.
type eventSourceWriter struct {
	http.ResponseWriter
	errorEvents bool
	lastID      string // of the request

	replaced int // the status that 200 has replaced; 0: none
}

func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Accept") == "text/event-stream"
}

// isTemporary reports whether asking again can help after an error with that status.
func isTemporary(code int) bool {
	return code == http.StatusTooManyRequests || code >= http.StatusInternalServerError
}

// newEventSourceWriter wraps the response to a request that checkBrowser has allowed.
func (s *Server) newEventSourceWriter(w http.ResponseWriter, r *http.Request) *eventSourceWriter {
	lastID := r.Header.Get("Last-Event-ID")
	// The Durable Streams protocol prescribes the statuses of /v1/stream.
	readsEntries := r.URL.Path == "/v1/entries" || strings.HasPrefix(r.URL.Path, "/v1/entries/")
	// A client that has had the last event needs the status, or it would reconnect for ever.
	hasEnded := strings.Contains(lastID, failedMark)
	return &eventSourceWriter{ResponseWriter: w, lastID: lastID, errorEvents: readsEntries && !hasEnded && s.isFromPage(r)}
}

// isFromPage tells pages from other programs, which can see a status and may rely on it. No one header is enough: browsers
// send Origin only to other origins, Sec-Fetch-Dest only to secure ones, and Referer only if the page allows it.
func (s *Server) isFromPage(r *http.Request) bool {
	h := r.Header
	return s.mux.GoesByLink(r) || h.Get("Origin") != "" || h.Get("Sec-Fetch-Dest") != "" || h.Get("Referer") != ""
}

func (w *eventSourceWriter) WriteHeader(code int) {
	becomesEvent := w.errorEvents && code >= http.StatusBadRequest
	if !isTemporary(code) && !becomesEvent {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	w.replaced = code
	if m, ok := w.ResponseWriter.(*measuredWriter); ok {
		m.count(code) // operators must still see the failure
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.ResponseWriter.WriteHeader(http.StatusOK)
	_, _ = fmt.Fprintf(w.ResponseWriter, "retry:%d\n\n", reconnectMillis) // a client that has left
}

// Write gets an error's text in one piece, as http.Error writes it.
func (w *eventSourceWriter) Write(b []byte) (int, error) {
	if w.replaced == 0 {
		return w.ResponseWriter.Write(b)
	}
	text := strings.TrimSpace(string(b))
	if isTemporary(w.replaced) {
		_, err := fmt.Fprintf(w.ResponseWriter, ": %q\n\n", text)
		return len(b), err
	}
	id := w.lastID + failedMark + strconv.Itoa(w.replaced)
	return len(b), writeErrorEvent(w.ResponseWriter, w.replaced, text, id)
}

// Unwrap is for http.ResponseController.
func (w *eventSourceWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// writeErrorEvent writes an event in place of a status. Without an id, the client keeps that of the last event.
func writeErrorEvent(w io.Writer, code int, why, id string) error {
	var event strings.Builder
	event.WriteString("event: error\ndata:")
	if err := jsonlines.NewEncoder(&event).Encode(prefixFailure{Error: why, Status: code}); err != nil {
		return err
	}
	if id != "" {
		event.WriteString("id:" + id + "\n")
	}
	_, err := io.WriteString(w, event.String()+"\n")
	return err
}
