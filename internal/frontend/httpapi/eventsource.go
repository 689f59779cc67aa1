package httpapi

import (
	"fmt"
	"net/http"
	"strings"
)

// reconnectMillis is how long an EventSource waits before it asks again.
const reconnectMillis = 1000

// eventSourceWriter answers a browser's EventSource. That closes for good at any status but
// 200, and reconnects when a stream ends. So an error that will pass becomes an event stream
// with only a comment.
type eventSourceWriter struct {
	http.ResponseWriter
	failed bool
}

func isEventSource(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Accept") == "text/event-stream"
}

func (w *eventSourceWriter) WriteHeader(code int) {
	if w.failed = code == http.StatusTooManyRequests || code >= http.StatusInternalServerError; !w.failed {
		w.ResponseWriter.WriteHeader(code)
		return
	}
	if m, ok := w.ResponseWriter.(*measuredWriter); ok {
		m.count(code) // operators must still see the failure
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.ResponseWriter.WriteHeader(http.StatusOK)
	_, _ = fmt.Fprintf(w.ResponseWriter, "retry:%d\n\n", reconnectMillis) // a client that has left
}

func (w *eventSourceWriter) Write(b []byte) (int, error) {
	if !w.failed {
		return w.ResponseWriter.Write(b)
	}
	_, err := fmt.Fprintf(w.ResponseWriter, ": %q\n\n", strings.TrimSpace(string(b)))
	return len(b), err
}

// Unwrap is for http.ResponseController.
func (w *eventSourceWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
