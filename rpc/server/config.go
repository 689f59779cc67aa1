package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// Admin is the operator's interface to the node. Its methods may be called concurrently. Errors are those of wal/api:
// ErrForbidden, ErrNotFound, ErrInvalid, *BusyError.
type Admin interface {
	Status(ctx context.Context) (*adminv1.GetStatusResponse, error)
	Stats() *adminv1.Stats
	Settings() []*adminv1.Setting
	// SetLogLevel gets one of debug, info, warn and error.
	SetLogLevel(level string) (previous string, err error)
	// ReadObject returns a whole object.
	ReadObject(ctx context.Context, key string) ([]byte, error)
	// Verify returns its report as one JSON object; progress may be called at
	// any time until it returns.
	Verify(ctx context.Context, progress func(objects, bytes uint64)) (report []byte, err error)
	// MeasureRaw begins to measure the bucket; End must follow.
	MeasureRaw(ctx context.Context) (Measuring, error)
}

// Measuring is a series of measurements of a bucket.
type Measuring interface {
	// Measure runs one measurement. A request beyond the limits gets a *LimitError.
	Measure(ctx context.Context, r *adminv1.MeasureRawRequest) (*adminv1.MeasureRawResponse, error)
	// End deletes the objects that the measurements created.
	End()
}

// Config configures a Server.
type Config struct {
	Logs      logservice.Router        // required
	Admin     Admin                    // nil: there is no AdminService
	Cluster   Cluster                  // nil: there is no ClusterService; needs Admin
	Collector logservice.Collector     // nil: there is no GCService; needs Admin
	Tokens    logservice.Tokens        // nil: there is no TokenService
	Cursors   logservice.Cursors       // nil: there is no CursorService
	Groups    logv1.GroupServiceServer // nil: there is no GroupService

	Subscriptions logservice.Subscriptions       // nil: there is no SubscriptionService
	Transactions  logv1.TransactionServiceServer // nil: there is no TransactionService

	TopicForks topicForker          // nil: there is no TopicForkService
	Records    topics.Forwarder     // nil: there is no RecordService
	Transfers  logservice.Transfers // nil: there is no TransferService
	Previews   previewer            // nil: there is no PreviewService; needs Topics

	Topics    topics.Admin     // nil: there is no TopicService
	Keys      Keys             // nil: there is no KeyService
	Auth      *auth.Authorizer // nil: every call is allowed
	ClusterID string           // UUID of the cluster; required
	NodeID    string
	Identity  string // the node's. A call that is meant for another node is refused; empty: none is
	Version   string // of the program, for people
	// ReadOnly says that Logs refuses every change.
	ReadOnly bool
	// Addr is the host:port that the node advertises. If it is empty, none is advertised.
	Addr string
	// Nodes returns the addresses of the cluster's other nodes; nil: there are none.
	Nodes func() []string
	// Zone is the node's; empty: it has none.
	Zone string
	// Zones returns the zones of Nodes, by address; nil: none has one.
	Zones func() map[string]string
	// Writer returns the address of the node that writes a log, which may be this one, or "" if that is unknown. It is
	// called for every batch, and must not block. If Writer is nil, clients get no hints.
	Writer func(fragment.LogID) string
	// Internal reports whether a log is internal, so that only nodes may use it. It is
	// asked for every batch, and must not wait for anything. nil: none is.
	Internal func(fragment.LogID) bool
	// SnapshotData reports whether an internal log is the data log of a snapshot, which clients may append
	// to and read. It must not wait for anything. nil: none is.
	SnapshotData func(fragment.LogID) bool
	// Register registers the services that only other nodes call, on connections that begin with rpc.PeerPreamble. They
	// have separate limits, and are still served while the server drains. Close ends their streams with api.ErrClosed.
	// nil: there are none.
	Register func(grpc.ServiceRegistrar)
	// Starting makes the health service report NOT_SERVING until Ready is called. It is for a node that answers calls
	// but still waits for other nodes.
	Starting bool
	// Health says why the node cannot serve now; nil if it can. The health service calls it
	// for each check, and every second for a watch. May be nil.
	Health func(context.Context) error
	// Reflection lets any client fetch the protobuf descriptors.
	Reflection bool
	Limits     Limits
	// TrialConnections lowers rpc.TrialConnectionsMax; 0: it does not.
	TrialConnections int
	// TLS returns the configuration for one connection; nil: there is no TLS.
	// Handlers find the connection's state in peer.FromContext. Only a node's
	// certificate then gives access to the services of Register.
	TLS func() *tls.Config
	// AllowPlain serves connections without TLS as if TLS were nil.
	AllowPlain bool

	Logger     *slog.Logger          // nil: silent
	Registerer prometheus.Registerer // nil: metrics are not exported
	// TracerProvider gets the spans of appends. nil: there are none.
	TracerProvider trace.TracerProvider
}

// Limits is what a server grants its clients. Zero fields mean their
// defaults, negative ones are refused.
type Limits struct {
	// Connections bounds the connections of clients. A further one is closed at once, or within a second if it sends
	// nothing. Default rpc.ConnectionsMax.
	Connections int
	// PeerConnections bounds those of other nodes, in addition to Connections. Default rpc.PeerConnectionsMax.
	PeerConnections int
	// Streams bounds the following reads of one connection; a further one is refused. Other calls have a quarter more,
	// and then wait at their client. Default rpc.StreamsMax.
	Streams int
	// Calls bounds the concurrent calls of all connections. The first eight of each connection are always allowed, and
	// do not count. Each call takes about 12 KiB, plus as much garbage. Calls that are no reads get an eighth more
	// if reads hold that many. Reads that do not follow get half of that if followers do. Default 1,280.
	Calls int
	// WaitingCalls likewise bounds the calls whose first message has not arrived yet. Default 512.
	WaitingCalls int
	// PeerCalls bounds the concurrent calls that other nodes make on their own behalf, in addition to Calls. The first
	// eight of each connection do not count. Default 1,024.
	PeerCalls int
	// CrowdRate limits suspicious calls per second, over all connections. A call is
	// suspicious if the server refuses it, or if its connection already has four calls
	// (sixteen for a node) that have sent nothing. Calls that send an invalid message get
	// a tenth of this rate. Other calls are not delayed. Default 2,000.
	CrowdRate int
	// Resets bounds how many calls a connection may cancel within ten seconds before it is closed. A call that is
	// cancelled before any response counts as ten, and such calls slow the connection down earlier. Default 10,000.
	Resets int
	// Batches bounds the accepted, unanswered batches of one Append stream. At the limit, the server stops reading the
	// stream. Default 4,096.
	Batches int
	// ReceiveBytes bounds the bytes of batches that are being received and not yet passed to the log service. At the
	// limit, the server stops reading streams. A quarter of it is reserved for batches that arrive in one part. In
	// addition, gRPC may hold 1.4 times as much in received, unconsumed data; from a quarter of that on, connections
	// are read more slowly. Default rpc.ReceiveBytesMax, at least 12 MiB.
	ReceiveBytes int64
	// SlowBytes bounds the bytes that are kept for stalled readers to avoid fetching them again. Default 32 MiB.
	SlowBytes int64
	// HandshakeTimeout bounds the time until a connection completes the HTTP/2 handshake. Default rpc.HandshakeTimeout.
	HandshakeTimeout time.Duration
	// StallTimeout bounds the wait for a request once a call has begun, and
	// for the next piece of a batch. Default rpc.StallTimeout.
	StallTimeout time.Duration
	// IdleTimeout closes connections without calls. Default rpc.IdleTimeout.
	IdleTimeout time.Duration
}

// receiveBytesMin leaves space for the largest batch.
const receiveBytesMin = 12 << 20

func (c *Config) validate() error {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case c.Logs == nil:
		return errors.New("rpc server: no logs to serve")
	case c.ClusterID == "":
		return errors.New("rpc server: no cluster id")
	}
	return c.Limits.validate()
}

// WithDefaults returns the limits with their zero fields set to the defaults.
func (l Limits) WithDefaults() Limits {
	_ = l.validate() // invalid values are kept, and New reports them
	return l
}

func (l *Limits) validate() error {
	err := errors.Join(
		fill("Connections", &l.Connections, rpc.ConnectionsMax),
		fill("PeerConnections", &l.PeerConnections, rpc.PeerConnectionsMax),
		fill("Streams", &l.Streams, rpc.StreamsMax),
		fill("Calls", &l.Calls, 1280),
		fill("WaitingCalls", &l.WaitingCalls, 512),
		fill("PeerCalls", &l.PeerCalls, 1024),
		fill("CrowdRate", &l.CrowdRate, 2000),
		fill("Resets", &l.Resets, 10_000),
		fill("Batches", &l.Batches, 4096),
		fill("ReceiveBytes", &l.ReceiveBytes, rpc.ReceiveBytesMax),
		fill("SlowBytes", &l.SlowBytes, 32<<20),
		fill("HandshakeTimeout", &l.HandshakeTimeout, rpc.HandshakeTimeout),
		fill("StallTimeout", &l.StallTimeout, rpc.StallTimeout),
		fill("IdleTimeout", &l.IdleTimeout, rpc.IdleTimeout),
	)
	if err == nil && l.ReceiveBytes < receiveBytesMin {
		err = fmt.Errorf("rpc server: ReceiveBytes is %d, want at least %d", l.ReceiveBytes, receiveBytesMin)
	}
	return err
}

func fill[T int | int64 | time.Duration](name string, field *T, def T) error {
	switch {
	case *field < 0:
		return fmt.Errorf("rpc server: %s is negative", name)
	case *field == 0:
		*field = def
	}
	return nil
}
