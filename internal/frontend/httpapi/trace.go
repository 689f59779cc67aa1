package httpapi

import (
	"net/http"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/internal/telemetry/tracing"
)

// traced gives a handler that may append a span, below that of the request's traceparent.
func (s *Server) traced(h func(http.ResponseWriter, *http.Request) error) func(http.ResponseWriter, *http.Request) error {
	if s.cfg.Tracer == nil {
		return h
	}
	return func(w http.ResponseWriter, r *http.Request) error {
		span := s.cfg.Tracer().Receive(tracing.Parse(r.Header.Values(tracing.Header)...), "http", time.Now())
		defer span.End(nil)
		span.Text("http.request.method", r.Method)
		if name := r.PathValue("name"); checkName(name) == nil {
			span.Text("wpd.log.name", name)
		}
		err := h(w, r.WithContext(span.Into(r.Context())))
		if err != nil {
			span.Fail(strconv.Itoa(StatusOf(err)))
		}
		return err
	}
}
