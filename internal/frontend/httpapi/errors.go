package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

// Errorf returns an error that is answered with a status code and the text.
func Errorf(code int, format string, args ...any) error {
	return &statusError{code, fmt.Sprintf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return Errorf(http.StatusBadRequest, format, args...)
}

func conflict(format string, args ...any) error { return Errorf(http.StatusConflict, format, args...) }

// StatusOf returns the status code of an error; 0: the error is not for clients. Clients repeat
// a request for ever after 429 and 5xx, so an error that does not pass by itself has neither.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.code
	}
	switch {
	case errors.Is(err, api.ErrUncertain):
		return http.StatusGatewayTimeout
	case errors.Is(err, api.ErrUnauthenticated):
		return http.StatusUnauthorized
	case errors.Is(err, api.ErrNotAllowed), errors.Is(err, api.ErrForbidden), errors.Is(err, api.ErrReadOnly):
		return http.StatusForbidden
	case errs.Has[*api.DataLossError](err):
		return http.StatusGone
	case errors.Is(err, api.ErrUnavailable), errors.Is(err, api.ErrMoved), errors.Is(err, api.ErrClosed),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errs.Has[*api.OpenTransactionError](err):
		return http.StatusServiceUnavailable
	case errors.Is(err, streams.ErrGone), errs.Has[*api.TrimmedError](err), errs.Has[*api.MissedDeletionsError](err):
		return http.StatusGone
	case errors.Is(err, api.ErrNotFound):
		return http.StatusNotFound
	case errors.Is(err, api.ErrKey), errors.Is(err, api.ErrArchived):
		return http.StatusFailedDependency
	case errors.Is(err, api.ErrLogClosed):
		return http.StatusConflict
	case errors.Is(err, api.ErrInvalid), errs.Has[*api.BeyondTailError](err):
		return http.StatusBadRequest
	case errs.Has[*fragment.LimitError](err):
		return http.StatusRequestEntityTooLarge
	case errs.Has[*api.LimitError](err), errs.Has[*api.LevelError](err):
		return http.StatusUnprocessableEntity
	case errors.Is(err, api.ErrExists), errs.Has[*api.FencedError](err), errs.Has[*api.HeldError](err), errs.Has[*api.StaleError](err):
		return http.StatusConflict
	}
	return 0
}

// describe returns the status code and the text for an error of a request.
func (s *Server) describe(r *http.Request, err error) (code int, text string) {
	if cause := context.Cause(r.Context()); errors.Is(cause, api.ErrNotAllowed) {
		err = cause // the token has ended
	}
	if code = StatusOf(err); code == 0 {
		s.cfg.Logger.Error("serve an HTTP request", "method", r.Method, "path", r.URL.Path, "err", err)
		return http.StatusInternalServerError, "internal error; the node's log has the reason"
	}
	return code, err.Error()
}

func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	code, text := s.describe(r, err)
	h := w.Header()
	if busy, ok := errors.AsType[*api.BusyError](err); ok || code == http.StatusServiceUnavailable {
		wait := time.Duration(0)
		if ok {
			wait = busy.RetryAfter
		}
		h.Set("Retry-After", strconv.Itoa(int(wait/time.Second)+1))
	}
	if fenced, ok := errors.AsType[*api.FencedError](err); ok && code == http.StatusConflict {
		if fenced.What == "generation" || fenced.What == "term" || fenced.What == "incarnation" {
			h.Set(fencedHeader, "true")
		}
	}
	if code == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", `Bearer realm="wpd"`)
	}
	h.Set("Cache-Control", "no-store")
	http.Error(w, text, code)
}
