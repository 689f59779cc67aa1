package raftstream

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/telemetry"
)

// HandshakesMax bounds the incoming connections that are in their handshake. A further one
// closes the oldest. A member's handshake takes one round trip, so silent connections cannot
// lock members out.
const HandshakesMax = 64

var errMuted = errors.New("this member is stalled and has suspended its raft connections")

// Verifier supplies this node's Hello and checks those of its peers. The layer
// calls it from many goroutines at once.
type Verifier interface {
	// Hello returns this node's Hello, without To and Verdict.
	Hello() Hello
	// Verify decides whether the sender of a Hello from this cluster may connect.
	Verify(ctx context.Context, h Hello) Verdict
	// Removed is called when a verified peer says that this node was removed.
	Removed()
}

// Config configures a Layer. All fields but Reach are required.
type Config struct {
	Listener net.Listener // the layer closes it
	Dial     func(ctx context.Context, hostPort string) (net.Conn, error)
	Addr     Addr // this node's identity and advertised address
	Verifier Verifier
	Logger   *slog.Logger
	OnRefuse func() // called for each incoming connection whose handshake fails
	// Reach answers AskReach with the nodes that this one reaches. nil: the query is not supported.
	Reach func(context.Context) (identities []string)
}

// Layer implements raft.StreamLayer. Each connection begins with a handshake that shows that
// both ends belong to the same cluster. Addresses are identity@host:port.
type Layer struct {
	dial     func(ctx context.Context, hostPort string) (net.Conn, error)
	listener net.Listener
	address  Addr
	verifier Verifier
	logger   *slog.Logger
	onRefuse func()
	reach    func(context.Context) []string
	onBreak  atomic.Pointer[func(identity string)]
	limit    telemetry.LogLimiter

	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	accepted chan net.Conn
	running  sync.WaitGroup // the accept loop and its handshakes

	mu          sync.Mutex
	open        map[*stream]struct{} // guarded by mu, as are all below
	handshaking []*stream            // incoming connections in their handshake, oldest first
	muted       bool
	closed      bool
}

// Addr is a Raft address: the intended node, and where it listens.
type Addr struct{ Identity, HostPort string }

func (a Addr) Network() string { return "wpd" }
func (a Addr) String() string  { return a.Identity + "@" + a.HostPort }

// Server returns the address as raft stores it.
func (a Addr) Server() raft.ServerAddress {
	return raft.ServerAddress(a.String())
}

// ParseAddr is the inverse of String. It reports false for an address without an @. That
// belongs to a member that began without a network, and cannot be dialed.
func ParseAddr(s raft.ServerAddress) (Addr, bool) {
	identity, hostPort, ok := strings.Cut(string(s), "@")
	return Addr{identity, hostPort}, ok
}

// stream is a connection that the Layer tracks.
type stream struct {
	net.Conn
	layer *Layer
	peer  string // the identity of the other end; empty while not known
	once  sync.Once
	err   error

	handshakeDone, used atomic.Bool // the handshake is complete; bytes have arrived since
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.once.Do(func() {
		s.layer.forget(s)
		s.err = s.Conn.Close()
	})
	return s.err
}

// New returns a layer that accepts no connection before Start.
func New(c Config) *Layer {
	s := &Layer{
		dial: c.Dial, listener: c.Listener, address: c.Addr, verifier: c.Verifier, logger: c.Logger, onRefuse: c.OnRefuse,
		reach: c.Reach, accepted: make(chan net.Conn), open: make(map[*stream]struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Start begins to accept connections.
func (s *Layer) Start() { s.running.Go(s.accept) }

// Self returns this node's address.
func (s *Layer) Self() Addr { return s.address }

// Handshakes returns how many incoming connections are in their handshake.
func (s *Layer) Handshakes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.handshaking)
}

// Addr implements net.Listener.
func (s *Layer) Addr() net.Addr { return s.address }

// Accept implements net.Listener. It returns connections whose handshake is complete.
func (s *Layer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It closes all connections, and waits for the handshakes in
// progress.
func (s *Layer) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	err := s.listener.Close()
	s.disconnect(func(*stream) bool { return true })
	s.running.Wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	return err
}

// Mute(true) closes all connections and refuses new ones, until Mute(false).
func (s *Layer) Mute(on bool) {
	s.mu.Lock()
	s.muted = on
	s.mu.Unlock()
	if on {
		s.disconnect(func(*stream) bool { return true })
	}
}

// Drop ends the connections with a member.
func (s *Layer) Drop(identity string) {
	s.disconnect(func(c *stream) bool { return c.peer == identity })
}

// disconnect closes the underlying connections of the matching streams. Their users then get
// errors, and close the streams.
func (s *Layer) disconnect(which func(*stream) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if which(c) {
			_ = c.Conn.Close() // the stream's user sees the failure
		}
	}
}

func (s *Layer) forget(c *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	s.endHandshakeLocked(c)
}

// endHandshakeLocked removes a connection from handshaking.
func (s *Layer) endHandshakeLocked(c *stream) {
	for i, x := range s.handshaking {
		if x == c {
			s.handshaking = append(s.handshaking[:i], s.handshaking[i+1:]...)
			return
		}
	}
}

// track registers a new connection. It fails if the layer is closed or muted.
func (s *Layer) track(c net.Conn, incoming bool) (*stream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, net.ErrClosed
	case s.muted:
		return nil, errMuted
	}
	x := &stream{Conn: c, layer: s}
	s.open[x] = struct{}{}
	if incoming {
		if len(s.handshaking) == HandshakesMax {
			_ = s.handshaking[0].Conn.Close()
			s.handshaking = s.handshaking[1:]
		}
		s.handshaking = append(s.handshaking, x)
	}
	return x, nil
}

// setPeer records the peer's identity after a successful handshake.
func (s *Layer) setPeer(c *stream, peer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.peer = peer
	c.handshakeDone.Store(true)
	s.endHandshakeLocked(c)
}

// accept accepts connections until the layer is closed.
func (s *Layer) accept() {
	backoff := retry.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	failures := 0
	for {
		c, err := s.listener.Accept()
		if s.ctx.Err() != nil {
			if err == nil {
				_ = c.Close()
			}
			return
		}
		if err != nil {
			s.logger.Warn("raft's listener does not take connections", "err", err)
			if retry.Sleep(s.ctx, backoff.Delay(failures)) != nil {
				return
			}
			failures++
			continue
		}
		x, err := s.track(c, true)
		if err != nil {
			_ = c.Close()
			continue
		}
		s.running.Go(func() { s.handleIncoming(x) })
	}
}
