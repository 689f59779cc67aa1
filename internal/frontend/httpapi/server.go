// Package httpapi serves logs over HTTP, by the Durable Streams protocol. docs/use/http.md
// describes it for users. The rules that the log's writer applies are in package streams.
package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/streams"
)

// The limits that docs/reference/limits.md states.
const (
	// RequestsDefault is the default of Config.Requests.
	RequestsDefault = 10_000

	bodyBytesMax  = 4 << 20
	messagesMax   = 100_000 // of one JSON array
	textBytesMax  = 255     // of Content-Type, Stream-Seq and Producer-Id
	callTimeout   = streams.AdmitTimeout
	pendingMax    = 10 * time.Minute // for the outcome of an append
	longPollWait  = 10 * time.Second
	eventsTimeMax = time.Hour
)

const (
	apiPrefix    = "/v1/"
	streamPrefix = "/v1/stream/"
)

// Logs is the node as the API needs it. Errors are those of package api. Do finds the log's
// writer, and tries until its context ends.
type Logs interface {
	streams.Writer
	// Find returns a log by its name. Unless fresh is set, the log may have been deleted
	// through another node. Errors: api.ErrNotFound, streams.ErrGone.
	Find(ctx context.Context, name string, fresh bool) (streams.Log, error)
	Create(ctx context.Context, c streams.Creation) (streams.Log, error)
	// Digest returns what Attributes.Content is if the log was created with that digest.
	Digest(ctx context.Context, log fragment.LogID, digest string) (string, error)
	Delete(ctx context.Context, log fragment.LogID) error
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
	// CheckPosition checks a position from another incarnation; see api.Level.Incarnation.
	CheckPosition(ctx context.Context, log fragment.LogID, next fragment.LSN, incarnation uint64) error
	// CheckHistory returns api.ErrOtherHistory if the log has other entries than a mark vouches for.
	CheckHistory(ctx context.Context, log fragment.LogID, mark api.HistoryMark) error
}

// Config configures a Server.
type Config struct {
	Logs Logs
	// Ready waits until the node can serve.
	Ready func(context.Context) error
	// WantsJournals reports whether a log's settings ask for journals. It must not wait, even before Ready. nil: none does.
	WantsJournals func(name string) bool
	// Withdrawal says when clients must leave this node. nil: never.
	Withdrawal *health.Withdrawal
	// Origins may call the API from a browser; see ParseOrigins.
	Origins []string
	// Hosts are the names of this node that a Host header may have where no token is needed.
	// localhost and IP addresses are always allowed.
	Hosts []string
	// TokensRequired says that every request needs credentials.
	TokensRequired bool
	// Requests bounds the requests in progress, event streams included.
	Requests int
	// SpareConnections is how many connections the listener keeps beyond Requests. Up to half as many
	// further requests are served, for the tokens and logs that have few.
	SpareConnections int
	// These bound the memory of all requests: their bodies, their responses, and the slices
	// that they fetch from the bucket.
	BodyBytes, ResponseBytes, FetchBytes int64
	// Console, if set, serves /ui/ behind the checks of Origin and Host and the limit of
	// requests. It authorizes its calls itself.
	Console http.Handler
	Logger  *slog.Logger
	// Tracer is called only after Ready, because the node's name is not known before. nil: off.
	Tracer func() *tracing.Tracer
}

// Server is the HTTP API of one node.
type Server struct {
	cfg Config
	mux *auth.Mux

	requests                   *listenerbudget.Pool
	bodies, responses, fetches *listenerbudget.Pool
	gaps                       gaps

	ctx context.Context // ends when the node begins to shut down

	mu       sync.Mutex
	watches  map[fragment.LogID]*watch
	watchers sync.WaitGroup
}

// New adds the routes of the streams to mux. Requests must come through the Server, which
// passes those outside /v1/ and /ui/ on through Unconditional. Live reads end with ctx; Wait should follow then.
func New(ctx context.Context, mux *auth.Mux, c Config) *Server {
	c.Withdrawal = cmp.Or(c.Withdrawal, &health.Withdrawal{})
	s := &Server{
		cfg: c, mux: mux, ctx: ctx, watches: make(map[fragment.LogID]*watch), requests: newRequestSlots(c),
		bodies:    listenerbudget.NewPool(c.BodyBytes, listenerbudget.SmallFirst),
		responses: listenerbudget.NewPool(c.ResponseBytes, listenerbudget.SmallFirst),
		fetches:   listenerbudget.NewPool(c.FetchBytes, listenerbudget.SmallFirst),
	}
	s.Handle("PUT /v1/stream/{name...}", s.traced(s.create), createConditions...)
	s.Handle("POST /v1/stream/{name...}", s.traced(s.append), appendConditions...)
	s.Handle("GET /v1/stream/{name...}", s.get)
	s.Handle("DELETE /v1/stream/{name...}", s.delete, ifExists)
	return s
}

// Wait returns when the Server's own goroutines have ended. The context of New must have ended.
func (s *Server) Wait() {
	s.mu.Lock()
	clear(s.watches) // no watch begins from here on
	s.mu.Unlock()
	s.watchers.Wait()
}

// Handle adds a route below /v1/. The handler runs after the checks of Origin and Host, the
// limits and the route's authorization rule, once the node is open. It returns an error only
// if it has written nothing; the error then becomes the response. A change with a condition
// that is not among those honoured is refused.
func (s *Server) Handle(pattern string, h func(http.ResponseWriter, *http.Request) error, honoured ...Condition) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		err := s.claimSlot(w, r)
		if err == nil {
			err = checkConditions(r, honoured)
		}
		if err == nil {
			err = s.cfg.Ready(r.Context())
		}
		if err == nil {
			err = s.unlessSick(w, r, h)
		}
		if err != nil {
			s.fail(w, r, err)
		}
	})
}

// unlessSick runs a handler, and cancels it once the node refuses its clients. Their connections are closed then, so
// that a load balancer chooses again.
func (s *Server) unlessSick(w http.ResponseWriter, r *http.Request, h func(http.ResponseWriter, *http.Request) error) error {
	if refusal := s.cfg.Withdrawal.Refusal(); refusal != nil {
		w.Header().Set("Connection", "close")
		return refusal
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer s.cfg.Withdrawal.OnRefusal(cancel)()
	err := h(w, r.WithContext(ctx))
	refusal := s.cfg.Withdrawal.Refusal()
	if err == nil || refusal == nil {
		return err
	}
	w.Header().Set("Connection", "close")
	return fmt.Errorf("%w (%v)", err, refusal) // its status stays: the request may have had its effect
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = auth.MoveLink(r)
	next, check := http.Handler(s.mux), s.checkBrowser
	console := s.cfg.Console != nil && (r.URL.Path == "/ui" || strings.HasPrefix(r.URL.Path, "/ui/"))
	if console {
		next, check = Unconditional(s.cfg.Console), s.checkConsole
	} else if !strings.HasPrefix(r.URL.Path, apiPrefix) {
		Unconditional(s.mux).ServeHTTP(w, r)
		return
	}
	if err := check(w.Header(), r); err != nil {
		s.fail(w, r, err)
		return
	}
	if !console && isEventSource(r) {
		w = s.newEventSourceWriter(w, r)
	}
	slot := s.requests.Hold(nil)
	if console {
		slot.SetOwner(consoleOwner)
	}
	switch {
	case r.Method == http.MethodOptions && !console:
		preflight(w)
	case s.ctx.Err() != nil:
		s.fail(w, r, errShutdown)
	case !slot.TryTake(1):
		s.fail(w, r, s.refuseAsFull(w))
	default:
		defer slot.Release()
		if console { // it sets its own deadlines
			next.ServeHTTP(w, r)
		} else {
			paced(next, slot, w, r)
		}
	}
}

var errShutdown = fmt.Errorf("%w: the node is shutting down", api.ErrUnavailable)

// stream is a log that a request names.
type stream struct {
	streams.Log
	name   string
	byLink bool // the request has a signed link
}

// renews reports whether the request renews the log's time to live. A signed link does not.
func (st stream) renews() bool { return st.TTL != nil && !st.byLink }

// asOf returns the stream with the partitions that its writer knows. This node's metadata may be older.
func (st stream) asOf(state streams.Result) stream {
	st.Partitions = max(st.Partitions, state.Partitions)
	return st
}

// on finds a log and calls f with it. If the log turns out to be deleted, its name may belong
// to a newer one, so it looks again.
func (s *Server) on(ctx context.Context, name string, f func(context.Context, stream) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.find(ctx, ctx, name, f)
}

// post is on for an append. Its request stays open while the outcome is pending, because
// clients repeat one that has timed out.
func (s *Server) post(ctx context.Context, name string, f func(context.Context, stream) error) error {
	ctx, cancel := context.WithTimeout(ctx, pendingMax)
	defer cancel()
	finding, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.find(finding, ctx, name, f)
}

func (s *Server) find(finding, calling context.Context, name string, f func(context.Context, stream) error) error {
	if err := checkName(name); err != nil {
		return err
	}
	for fresh := false; ; fresh = true {
		log, err := s.cfg.Logs.Find(finding, name, fresh)
		if err != nil {
			return err
		}
		st := stream{Log: log, name: name, byLink: auth.From(calling).ByLink()}
		err = f(calling, st)
		mayBeReplaced := errors.Is(err, api.ErrDeleted) || errors.Is(err, errOtherLife) || errors.Is(err, errOtherWriter)
		if fresh || !mayBeReplaced {
			return st.explain(err)
		}
	}
}

// open returns a log and its state as of the call. A read renews its time to live.
func (s *Server) open(ctx context.Context, name string, read bool) (st stream, state streams.Result, err error) {
	err = s.on(ctx, name, func(ctx context.Context, found stream) (err error) {
		state, err = s.cfg.Logs.Do(ctx, streams.Request{Log: found.ID, Renew: read && found.renews()})
		st = found.asOf(state)
		return err
	})
	return st, state, err
}

func (s *Server) delete(w http.ResponseWriter, r *http.Request) error {
	err := s.on(r.Context(), r.PathValue("name"), func(ctx context.Context, st stream) error {
		if st.Expiry(1) != 0 { // an expired stream is not found
			if _, err := s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID}); err != nil {
				return err
			}
		}
		return s.cfg.Logs.Delete(changelog.WithOrigin(ctx, "http", r.RemoteAddr), st.ID)
	})
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
