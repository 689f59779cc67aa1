// Package kafka serves logs to unmodified Kafka clients. It decodes, authorizes and encodes;
// the router decides where a call runs. docs/kafka.md describes it for users.
package kafka

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/internal/router/topics"
	"github.com/wpd-io/wpd/internal/telemetry/loglimit"
)

// The defaults of Config.
const (
	ConnectionsDefault = 4096
	BufferBytesDefault = 256 << 20
)

// Config configures a Server.
type Config struct {
	Topics topics.Service
	Logs   logcall.Logs
	Auth   *auth.Authorizer // nil: nothing is checked
	Logger *slog.Logger

	// Connections bounds the open connections.
	Connections int
	// BufferBytes bounds the memory of all requests and responses in progress.
	BufferBytes int64
}

// Server serves the Kafka protocol. Safe for concurrent use.
type Server struct {
	cfg       Config
	endpoints map[int16]*endpoint
	metrics   *metrics
	warnings  loglimit.Limiter

	// A request takes from these in this order, so that no two wait for each other.
	frames, decoded, responses *budget

	draining context.Context // ends when Close begins
	drain    context.CancelFunc
	closing  context.Context // ends when Close stops waiting
	giveUp   context.CancelFunc

	mu    sync.Mutex
	conns int
	wg    sync.WaitGroup
}

// New returns a server. Close must follow.
func New(c Config) *Server {
	c.Connections = cmp.Or(c.Connections, ConnectionsDefault)
	c.BufferBytes = cmp.Or(c.BufferBytes, BufferBytesDefault)
	s := &Server{
		cfg: c, endpoints: make(map[int16]*endpoint),
		frames: newBudget(c.BufferBytes / 2), decoded: newBudget(c.BufferBytes / 4), responses: newBudget(c.BufferBytes / 4),
	}
	s.closing, s.giveUp = context.WithCancel(context.Background())
	s.draining, s.drain = context.WithCancel(s.closing)
	for _, e := range append(s.apis(), s.groupAPIs()...) {
		s.endpoints[e.key] = e
	}
	s.metrics = newMetrics(s)
	return s
}

// Serve accepts connections until l or the server is closed.
func (s *Server) Serve(l net.Listener) error {
	defer context.AfterFunc(s.draining, func() { _ = l.Close() })() // Accept reports it
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			s.admit(c)
		case errors.Is(err, net.ErrClosed) || s.draining.Err() != nil:
			return err
		default: // for example, the process has no file descriptor left
			s.warn("cannot accept a Kafka connection", "err", err)
			if err := retry.Sleep(s.draining, 100*time.Millisecond); err != nil {
				return err
			}
		}
	}
}

func (s *Server) admit(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		_ = c.Close() // nothing was sent
		return
	}
	if s.conns >= s.cfg.Connections {
		s.metrics.closed.WithLabelValues(closedLimit).Inc()
		s.warn("refused a Kafka connection: too many are open", "peer", c.RemoteAddr(), "limit", s.cfg.Connections)
		_ = c.Close() // nothing was sent
		return
	}
	s.conns++
	s.wg.Go(func() {
		s.serveConn(c)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.conns--
	})
}

// Close reads no more requests, ends the ones that wait, and answers the others until ctx ends.
func (s *Server) Close(ctx context.Context) {
	s.mu.Lock()
	s.drain()
	s.mu.Unlock()
	defer s.giveUp()
	defer context.AfterFunc(ctx, s.giveUp)()
	s.wg.Wait()
}

// warn logs what a client can cause, at most once a second. Most Kafka responses have no room
// for a reason, so the node's log is the only place for it.
func (s *Server) warn(msg string, attrs ...any) {
	if skipped, ok := s.warnings.Allow(); ok {
		s.cfg.Logger.Warn(msg, append(attrs, "not_logged_since", skipped)...)
	}
}
