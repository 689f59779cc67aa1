// Package kafka serves logs to unmodified Kafka clients. It decodes, authorizes and encodes;
// the router decides where a call runs. docs/kafka/README.md describes it for users.
//
// Server accepts connections at each listener. A conn reads requests, and looks each up in the table of APIs, which
// leads to a method of one of these types:
//
//	produceHandler      produce.go
//	fetchHandler        fetch*.go, readers.go
//	offsetHandler       offsets.go, timesearch*.go
//	metadataHandler     metadata*.go
//	coordinatorHandler  coordinator.go
//	groupHandler        group*.go
//	transactionHandler  transaction*.go
//	adminHandler        admin_apis.go lists its APIs
package kafka

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// The defaults of Config.
const (
	ConnectionsDefault = 4096
	BufferBytesDefault = 128 << 20
)

// Config configures a Server.
type Config struct {
	Topics topics.Service
	Logs   logservice.Router
	Index  TimeIndex
	Groups *groups.Service
	Auth   *auth.Authorizer // nil: nothing is checked
	Logger *slog.Logger
	// MoveLog makes a node the writer of a log, both by name, as wpd cluster move does.
	MoveLog func(ctx context.Context, log, node string) (from string, _ error)
	Zone    string // of this node; empty: none
	// KeepAlive renews the time to live of a log that is fetched, if it has one. It may be nil.
	KeepAlive func(fragment.LogID)

	Transactions *txncoordinator.Service
	Cursors      logservice.Cursors
	// Withdrawal says when clients must leave this node. nil: never.
	Withdrawal *health.Withdrawal

	// AutoCreate lets a Metadata request create the topics that it names.
	AutoCreate bool
	// Partitions is for topics that are created without a number; default 1.
	Partitions int

	// Connections bounds the open connections.
	Connections int
	// BufferBytes bounds the memory of all requests and responses in progress.
	BufferBytes int64
	// Coders raises the number of batches that are decompressed at once above what BufferBytes allows.
	Coders int
	// SessionBytes bounds the memory of all fetch sessions. With 0, only the smallest are granted.
	SessionBytes int64
}

// Server serves the Kafka protocol. It has the connections and the table of APIs; the handlers
// have the rest. Safe for concurrent use.
type Server struct {
	cfg       Config
	endpoints map[int16]*endpoint
	memory    connMemory
	metrics   *metrics
	warnings  telemetry.LogLimiter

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
	c.Partitions = cmp.Or(c.Partitions, 1)
	c.Withdrawal = cmp.Or(c.Withdrawal, &health.Withdrawal{})
	part := c.BufferBytes / 16 // the pools and the cache have 12 parts, and the coders 4
	s := &Server{
		cfg: c,
		memory: connMemory{
			frames:    listenerbudget.NewPool(2*part, listenerbudget.InOrder),
			logins:    listenerbudget.NewPool(part/4, listenerbudget.InOrder),
			decoded:   listenerbudget.NewPool(2*part, listenerbudget.InOrder),
			responses: listenerbudget.NewPool(4*part, listenerbudget.InOrder),
		},
	}
	s.closing, s.giveUp = context.WithCancel(context.Background())
	s.closing = retry.WithCutoff(s.closing, s.closing)
	s.draining, s.drain = context.WithCancel(s.closing)

	// Each coder decompresses or compresses up to records.BytesMax.
	coders := make(slots, max(int(c.BufferBytes/(4*records.BytesMax)), c.Coders, 1))
	fetch := &fetchHandler{
		topics: c.Topics, logs: c.Logs, zone: c.Zone, coders: coders,
		// Records are in memory twice while a response is encoded, and one response may take half of the pool.
		responseBytesMax: min(fetchBytesMax, s.memory.responses.Size()/4),
		kept:             listenerbudget.NewPool(3*part, listenerbudget.Exact),
		sessions:         listenerbudget.NewPool(c.SessionBytes, listenerbudget.InOrder),
		converted:        convertedCache{room: int(part - part/4), byKey: make(map[convertedKey][]byte)},
	}
	offsets := newOffsetHandler(c.Logs, c.Index, max(int(c.BufferBytes>>21), readsAtOnce))
	s.register(
		&produceHandler{topics: c.Topics, transactions: c.Transactions, coders: coders, closing: s.closing},
		fetch,
		offsets,
		&metadataHandler{topics: c.Topics, logs: c.Logs, autoCreate: c.AutoCreate, partitions: c.Partitions},
		&coordinatorHandler{groups: c.Groups, transactions: c.Transactions},
		&groupHandler{groups: c.Groups, transactions: c.Transactions},
		&transactionHandler{transactions: c.Transactions, groups: c.Groups},
		&adminHandler{
			topics: c.Topics, logs: c.Logs, cursors: c.Cursors, offsets: offsets, groups: c.Groups, transactions: c.Transactions,
			moveLog: c.MoveLog, autoCreate: c.AutoCreate, partitions: c.Partitions,
		},
	)
	s.metrics = newMetrics(s, fetch)
	return s
}

// Serve accepts connections until the socket or the server is closed. Call it once for each of the
// node's listeners, with its name. They share the server's limits.
func (s *Server) Serve(socket net.Listener, name string) error {
	l := &listener{Listener: socket, name: name}
	defer context.AfterFunc(s.draining, func() { _ = l.Close() })() // Accept reports it
	defer l.watchBrokers(s.draining, s.cfg.Topics)()
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			s.admit(c, l)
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

func (s *Server) admit(c net.Conn, l *listener) {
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
		s.serveConn(c, l)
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
