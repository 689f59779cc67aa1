package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

// Mux is an http.ServeMux that applies each route's rule before its handler runs. The handler
// finds the call with From(r.Context()). For a GET request, and for a route whose rule is
// waiting, that context ends with the token or its permission; context.Cause says why.
type Mux struct {
	a   *Authorizer
	mux *http.ServeMux
}

// NewMux returns an empty Mux. a may be nil.
func NewMux(a *Authorizer) *Mux { return &Mux{a: a, mux: http.NewServeMux()} }

// Handle adds a route. It panics if the pattern has no rule, as http.ServeMux does for a bad
// pattern, so every test that serves HTTP fails.
func (m *Mux) Handle(pattern string, h http.Handler) {
	if !HasRule(pattern) {
		panic(fmt.Sprintf("HTTP route %q has no rule in internal/security/auth/rules.go", pattern))
	}
	m.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { m.serve(pattern, h, w, r) })
}

// HandleFunc is Handle for a function.
func (m *Mux) HandleFunc(pattern string, h http.HandlerFunc) { m.Handle(pattern, h) }

// Handler is that of http.ServeMux.
func (m *Mux) Handler(r *http.Request) (h http.Handler, pattern string) { return m.mux.Handler(r) }

func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) { m.mux.ServeHTTP(w, MoveLink(r)) }

// CredentialsOf returns what a request arrived with.
func CredentialsOf(r *http.Request) Credentials {
	cert, _ := certs.PeerOf(r.TLS)
	return Credentials{Authorization: r.Header.Get("Authorization"), Certificate: cert, Peer: r.RemoteAddr}
}

func (m *Mux) serve(pattern string, h http.Handler, w http.ResponseWriter, r *http.Request) {
	c, err := m.a.Begin(r.Context(), pattern, CredentialsOf(r))
	if c == nil {
		h.ServeHTTP(w, r)
		return
	}
	defer func() { c.End(err) }()
	c.request = map[string]any{"path": clip(r.URL.Path)}
	if err == nil && c.rule.kind == kindLog {
		err = c.applyRule(r.Context(), c.rule.targetIn(r))
	}
	if err != nil {
		refuse(w, err)
		return
	}
	ctx, cancel := context.WithCancelCause(With(r.Context(), c))
	defer cancel(nil)
	if r.Method == http.MethodGet || c.Waits() {
		defer c.Watch(cancel)()
	}
	if c.rule.administrative() || r.Method != http.MethodGet { // its handler may call Audit
		w = &resultWriter{w, &err}
	}
	h.ServeHTTP(w, r.WithContext(ctx))
	// A link's expiry is the usual end of its follower, and no denial for the audit log.
	if cause := context.Cause(ctx); errors.Is(cause, api.ErrNotAllowed) && !errors.Is(cause, errLinkExpired) {
		err = cause
	}
}

// refuse answers with an error of Begin or Allow.
func refuse(w http.ResponseWriter, err error) {
	code := http.StatusServiceUnavailable
	switch {
	case errors.Is(err, api.ErrUnauthenticated):
		code = http.StatusUnauthorized
		w.Header().Set("WWW-Authenticate", `Bearer realm="wpd"`)
	case errors.Is(err, api.ErrNotAllowed):
		code = http.StatusForbidden
	}
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, err.Error(), code)
}

type statusError int

func (e statusError) Error() string { return fmt.Sprintf("status %d", int(e)) }

// resultWriter turns an error status into the result for the audit log.
type resultWriter struct {
	http.ResponseWriter
	err *error
}

func (w *resultWriter) WriteHeader(code int) {
	if code >= http.StatusBadRequest {
		*w.err = statusError(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap is for http.ResponseController.
func (w *resultWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
