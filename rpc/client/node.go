package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// connCallsMax is how many concurrent calls and streams a connection carries. It is below a node's limit, at which
	// a call would wait for another to end, and a following read never ends.
	connCallsMax = 200
	// downMin is how long an unreachable node is not used as the writer of its logs. The time doubles with each further
	// failure, up to downMax.
	downMin = 250 * time.Millisecond
	downMax = 5 * time.Second
	// unavailableMax is how many consecutive "unavailable" responses make the client try another node. The node may be
	// partitioned from the others.
	unavailableMax = 4
)

// node is a client's state for one node, with its connections. It has one connection until that is full of calls and
// streams. Added connections stay open, and cost a few KB when idle.
type node struct {
	pool    *pool
	addr    string
	lanes   [lanesMax]*appends
	loads   [lanesMax]laneLoad // guarded by routes.mu
	silence *silenceWatch
	near    atomic.Bool // it is in the client's zone
	sick    atomic.Bool // its last answer to Hello said so

	knowsTTL atomic.Bool // likewise

	// Guarded by pool.mu.
	conns       []*conn
	known       bool      // it has answered Hello since it was last lost
	self        string    // the address that it advertises
	failure     error     // the error of the last dial
	refusal     error     // the error of the last Hello
	tried       bool      // it was dialled at least once
	down        time.Time // it is avoided until then
	pause       time.Duration
	other       bool // it belongs to another cluster
	accepted    bool // it has accepted the credentials of the connections that are not retired
	unavailable int  // consecutive responses that were "unavailable"
}

// conn is one gRPC connection, which reconnects by itself.
type conn struct {
	*grpc.ClientConn
	log   logv1.LogServiceClient
	admin adminv1.AdminServiceClient
	node  *node

	// Guarded by pool.mu.
	calls   int
	retired bool // it takes no more calls, and is closed after its last
}

func newNode(p *pool, addr string) *node {
	n := &node{pool: p, addr: addr}
	for i := range n.lanes {
		n.lanes[i] = newAppends(n, i)
	}
	n.silence = newSilenceWatch(n)
	return n
}

// acquire returns a connection for one call or stream; release must follow.
func (n *node) acquire() (*conn, error) {
	p := n.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, api.ErrClosed
	}
	for _, c := range n.conns {
		if c.calls < connCallsMax && !c.retired {
			c.calls++
			return c, nil
		}
	}
	c := &conn{node: n, calls: 1}
	cc, err := connect(&p.cfg, n.addr, n.dial, c.guard()...)
	if err != nil {
		return nil, fmt.Errorf("%w: make a connection: %w", api.ErrUnavailable, err)
	}
	c.ClientConn = cc
	c.log = logv1.NewLogServiceClient(cc)
	c.admin = adminv1.NewAdminServiceClient(cc)
	n.conns = append(n.conns, c)
	return c, nil
}

func (c *conn) release() {
	p := c.node.pool
	p.mu.Lock()
	c.calls--
	retired := c.retired
	p.mu.Unlock()
	if retired {
		c.node.closeRetired()
	}
}

// dial makes a connection, and remembers why it could not.
func (n *node) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.pool.dial(ctx, addr)
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	n.tried, n.failure = true, err
	return c, err
}

// ready reports whether the node has answered Hello and is connected.
func (n *node) ready() bool {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	return n.known && slices.ContainsFunc(n.conns, func(c *conn) bool { return c.GetState() == connectivity.Ready })
}

// greet calls Hello to check that the node belongs to the cluster, unless it is ready.
func (n *node) greet(ctx context.Context) error {
	if n.ready() {
		return nil
	}
	reached, err := n.hello(ctx)
	if err != nil && !reached && errors.Is(err, api.ErrUnavailable) {
		return n.unreached(ctx, err)
	}
	return err
}

// unreached returns an error that says why the node is unreachable. err is the call's own error.
func (n *node) unreached(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %s: %v: %w", api.ErrUnavailable, n.addr, n.why(ctx, err), ctx.Err())
	}
	return fmt.Errorf("%w: %s: %v", api.ErrUnavailable, n.addr, n.why(ctx, err))
}

// greetQuickly is greet with a timeout of openWait. A failure marks the node as lost.
func (n *node) greetQuickly(ctx context.Context) error {
	soon, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	err := n.greet(soon)
	if err == nil || ctx.Err() != nil || n.pool.isClosed() {
		return err
	}
	if soon.Err() != nil {
		err = n.unreached(ctx, errors.New("no answer"))
	}
	n.pool.lost(n)
	return err
}

// hello calls Hello, and records the result.
func (n *node) hello(ctx context.Context) (reached bool, err error) {
	var hello *logv1.HelloResponse
	reached, err = n.once(ctx, idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		hello, err = c.log.Hello(ctx, &logv1.HelloRequest{}, opts...)
		return err
	})
	switch forwards := n.pool.cfg.Forwarded; {
	case forwards && errors.Is(err, api.ErrNotAllowed): // this node's credentials are at fault, not its caller's
		err = fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	case !forwards && !reached && errors.Is(err, api.ErrUnavailable):
		err = n.refusedHandshake(err)
	}
	if err == nil && hello.GetClusterId() == "" {
		err = protocolErrorf("it does not say what its cluster is")
	}
	if err == nil && !n.pool.cfg.Forwarded { // a node must reach the older members that its cluster waits for
		err = checkRelease(n.addr, hello)
	}
	if err == nil {
		err = n.pool.noteHello(n, hello)
	}
	n.pool.mu.Lock()
	n.refusal = err
	n.pool.mu.Unlock()
	return reached, n.pool.foreign(n, err)
}

// checkRelease refuses a node of a release before 0.5.0, which would ignore settings of a log such as encryption.
// Hello does not tell later releases apart.
func checkRelease(addr string, hello *logv1.HelloResponse) error {
	if hello.GetKnowsProducerExpiry() {
		return nil
	}
	return fmt.Errorf("%w: the node at %s runs version %s, which is too old for this client: upgrade it", api.ErrInvalid, addr, hello.GetVersion())
}

// greeted records that the node is reachable and belongs to the cluster.
func (n *node) greeted(self string) {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	n.known, n.self, n.down, n.pause, n.other = true, self, time.Time{}, 0, false
	n.accepted = true
	n.pool.refusedSince = time.Time{}
}

// failed marks the node as down, for longer after each failure.
func (n *node) failed() {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	n.known = false
	if now := time.Now(); !now.Before(n.down) {
		n.pause = min(max(downMin, 2*n.pause), downMax)
		n.down = now.Add(n.pause)
	}
}

// noteResponse records a response of the node. A node that keeps answering "unavailable" is marked as lost, so that
// another one is tried.
func (n *node) noteResponse(err error) {
	n.pool.mu.Lock()
	n.unavailable++
	if !errors.Is(err, api.ErrUnavailable) {
		n.unavailable = 0
	}
	leave := n.unavailable >= unavailableMax
	if leave {
		n.unavailable = 0
	}
	n.pool.mu.Unlock()
	if leave {
		n.pool.lost(n)
	}
}

// markForeign records that the node belongs to another cluster.
func (n *node) markForeign() {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	n.known, n.other, n.down = false, true, time.Now().Add(foreignFor)
}

// foreign reports whether the node is known to belong to another cluster.
func (n *node) foreign() bool {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	return n.other
}

// closeUnconnected closes the connections that are unused and not established. They would keep reconnecting.
func (n *node) closeUnconnected() {
	n.pool.mu.Lock()
	var kept, shed []*conn
	for _, c := range n.conns {
		if c.calls == 0 && c.GetState() != connectivity.Ready {
			shed = append(shed, c)
		} else {
			kept = append(kept, c)
		}
	}
	n.conns = kept
	n.pool.mu.Unlock()
	for _, c := range shed {
		_ = c.Close() // it has no calls
	}
}

// downUntil returns the time until which the node is avoided, or zero.
func (n *node) downUntil() time.Time {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	return n.down
}

// isDown reports whether the node is avoided, so that routes and hints to it are ignored.
func (n *node) isDown() bool { return time.Now().Before(n.downUntil()) }

// isAt reports whether addr is the node's dialled or advertised address.
func (n *node) isAt(addr string) bool {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	return addr == n.addr || addr == n.self
}

// why returns the reason that the node does not answer. err is the call's own error.
func (n *node) why(ctx context.Context, err error) error {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	why := n.failure
	if op, ok := errors.AsType[*net.OpError](why); ok {
		why = op.Err // the rest of it names the address again
	}
	switch {
	case why != nil:
		return why
	case !n.tried:
		return errors.New("not tried yet")
	case n.refusal != nil:
		err = n.refusal
	case errors.Is(context.Cause(ctx), context.Canceled):
		return errors.New("had not answered yet when the call was cancelled")
	case ctx.Err() != nil:
		return errors.New("takes the connection, but does not answer")
	}
	return fmt.Errorf("takes the connection, but: %w", err)
}
