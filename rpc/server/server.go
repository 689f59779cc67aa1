package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"

	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Server serves a node's logs. Safe for concurrent use.
type Server struct {
	cfg     Config
	logs    logservice.Router
	grpc    *grpc.Server
	health  *health.Server
	methods map[string]*method // by full name; fixed
	metrics *metrics
	tracer  *tracing.Tracer // nil: off

	conns   conns
	clients callQuota
	peers   callQuota // for the calls that other nodes make on their own behalf

	receiveWhole   *inflight.Budget    // bytes of batches that come in one piece
	receiveParts   *inflight.Budget    // bytes of the others
	penalized      *semaphore.Weighted // how many of those come from penalized connections
	discarding     *semaphore.Weighted // held while discarding a batch that is far too large
	slow           *semaphore.Weighted // bytes kept for stalled readers
	wide           wideReaders
	pendingLimit   *rate.Limiter // for calls that begin while too many are pending
	malformedLimit *rate.Limiter // for calls that sent a malformed message
	evictLimit     *rate.Limiter // for calls that are evicted from the backlog

	appends, reads atomic.Int64  // streams
	lastReceiver   atomic.Uint64 // numbers the Append streams
	starting       atomic.Bool   // Config.Starting, until Ready

	drained, closing context.Context // end when Drain, or Close, is called
	drain, quit      context.CancelFunc
	cutoff           context.Context // ends when Close aborts the remaining calls
	abort            context.CancelFunc
	receivers        sync.WaitGroup // of Append streams
	closed           sync.Once

	logConns, logResets, logRefused, logErrors, logTLS telemetry.LogLimiter
}

// The HTTP/2 flow-control windows. They are fixed, because gRPC would grow them to 16 MiB per stream. The stream window
// bounds a distant client's throughput: 256 MB/s at 1 ms, or 96 MB/s with a quarter of the window. Unread streams do
// not block the connection window. The backlog bounds the total that clients can put into these windows.
const (
	streamWindowBytes     = 1 << 20
	connectionWindowBytes = 1 << 20
)

// writeBufferBytes lets a message of a Read stream go out in one system call instead of three.
// Only a connection that is sending has such a buffer.
const writeBufferBytes = rpc.ReadFrameBytes + 1<<10

// New makes a server. It accepts no connections until Serve is called.
func New(c Config) (*Server, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	l := c.Limits
	s := &Server{
		cfg: c, logs: c.Logs, methods: make(map[string]*method), metrics: newMetrics(), health: health.NewServer(),
		tracer:         tracing.New(c.TracerProvider, c.NodeID),
		conns:          conns{clientsMax: l.Connections, peersMax: l.PeerConnections, trialsMax: cmp.Or(c.TrialConnections, trialsMax), all: make(map[*conn]struct{})},
		clients:        callQuota{full: tooManyCalls("calls_max", l.Calls), calls: pool{most: l.Calls}, waiting: pool{most: l.WaitingCalls}, backlog: newBacklog(l.ReceiveBytes)},
		peers:          callQuota{full: tooManyCalls("peer_calls_max", l.PeerCalls), calls: pool{most: l.PeerCalls}, waiting: pool{most: l.PeerCalls}, backlog: newBacklog(l.ReceiveBytes)},
		receiveWhole:   newReceiveBudget(l.ReceiveBytes / 4),
		receiveParts:   newReceiveBudget(receivePartsBytes(l)),
		penalized:      semaphore.NewWeighted(penalizedBatches),
		discarding:     semaphore.NewWeighted(1),
		pendingLimit:   newCallLimiter(l.CrowdRate),
		malformedLimit: newCallLimiter(max(1, l.CrowdRate/malformedCost)),
		evictLimit:     newCallLimiter(evictRate),
		slow:           semaphore.NewWeighted(l.SlowBytes),
		wide:           newWideReaders(),
	}
	s.drained, s.drain = context.WithCancel(context.Background())
	s.closing, s.quit = context.WithCancel(context.Background())
	s.cutoff, s.abort = context.WithCancel(context.Background())
	s.grpc = grpc.NewServer(
		grpc.ForceServerCodecV2(codec{}),
		grpc.Creds(connCredentials{}),
		grpc.InTapHandle(s.tap),
		grpc.ReadBufferSize(0), // see conn
		grpc.WriteBufferSize(writeBufferBytes),
		experimental.BufferPool(&rpc.DataFramePool{BufferPool: mem.DefaultBufferPool()}),
		grpc.WaitForHandlers(true),
		grpc.MaxConcurrentStreams(uint32(l.Streams+spareStreams(l))),
		grpc.MaxHeaderListSize(rpc.HeaderBytesMax),
		grpc.MaxRecvMsgSize(rpc.MessageBytesMax),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connectionWindowBytes),
		grpc.ConnectionTimeout(l.HandshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			MaxConnectionIdle: l.IdleTimeout, Time: rpc.ServerPingEvery, Timeout: rpc.ServerPingTimeout,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: rpc.PingEveryMin, PermitWithoutStream: true}),
	)
	s.register()
	status := healthv1.HealthCheckResponse_SERVING
	if c.Starting {
		status = healthv1.HealthCheckResponse_NOT_SERVING
	}
	s.starting.Store(c.Starting)
	s.setHealth(status)
	if err := s.metrics.Register(c.Registerer); err != nil {
		return nil, fmt.Errorf("rpc server: register metrics: %w", err)
	}
	return s, nil
}

// Ready ends Config.Starting: the health service says SERVING from then on, until
// Drain, unless Config.Health objects.
func (s *Server) Ready() {
	s.starting.Store(false)
	s.setHealth(healthv1.HealthCheckResponse_SERVING)
}

func (s *Server) setHealth(status healthv1.HealthCheckResponse_ServingStatus) {
	s.health.SetServingStatus("", status)
	s.health.SetServingStatus(logv1.LogService_ServiceDesc.ServiceName, status)
	if s.cfg.Admin != nil {
		s.health.SetServingStatus(adminv1.AdminService_ServiceDesc.ServiceName, status)
	}
}

// Serve serves the connections of a listener, and closes it before returning. It returns when the listener fails, or
// with nil once the server is closed. It may be called for several listeners.
func (s *Server) Serve(l net.Listener) error {
	x := newListener(l, s)
	err := s.grpc.Serve(x)
	_ = x.Close() // gRPC has usually closed it already
	x.running.Wait()
	if errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("serve %s: %w", l.Addr(), api.ErrClosed)
	}
	return err
}

// Stats returns the current numbers of Append and Read streams.
func (s *Server) Stats() (appendStreams, readStreams int) {
	return int(s.appends.Load()), int(s.reads.Load())
}

// Drain stops taking work: the health service says NOT_SERVING, new calls and
// new batches are refused with ERROR_REASON_CLOSING, Append streams answer
// what they took and end, Read streams end. It does not wait. Idempotent.
func (s *Server) Drain() {
	s.health.Shutdown()
	s.drain()
}

// Close drains the server, and waits for the remaining calls as long as ctx allows. If ctx ends first, it aborts them
// and returns ctx's error. No handler is running when it returns. It is idempotent; later calls wait for the first.
func (s *Server) Close(ctx context.Context) (err error) {
	s.closed.Do(func() { err = s.close(ctx) })
	return err
}

func (s *Server) close(ctx context.Context) (err error) {
	s.Drain()
	s.quit()
	s.conns.closeSilent()
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		s.abort()
		s.grpc.Stop()
	})
	s.grpc.GracefulStop()
	if !stop() {
		<-stopped
		err = fmt.Errorf("rpc server: calls were cut off: %w", ctx.Err())
	}
	s.receivers.Wait()
	s.metrics.Unregister()
	return err
}
