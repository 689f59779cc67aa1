package server

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// call is one call that a client makes, from its first header to its status.
type call struct {
	s      *Server
	m      *method
	cancel context.CancelCauseFunc // ends the stream under the call
	ended  <-chan struct{}         // closed when the stream has ended
	start  time.Time

	peer    net.Addr // nil: gRPC does not know
	conn    *conn    // nil on a listener that is not ours
	request string   // the id that the client gave it; may be empty

	local *auth.Credentials // of a call that came through Invoke; nil: it came by gRPC

	// The server's quota that the call counts against, and the connection's share of it.
	quota    *callQuota
	own      *own
	stream   uint32      // its number on the connection
	buffered callBacklog // of quota.backlog
	kept     int         // bytes of buffered that the last message still holds; owned by the receiver
	counted  bool        // as a call in progress
	waiting  atomic.Bool // counted as a call whose first message has not arrived
	timer    *time.Timer // limits the wait for the first message; nil: no limit
	begun    atomic.Int32
	unwatch  func() bool // stops abandon from being called
	keepConn func() bool // stops a sick node from closing the connection for this call; may be nil

	// Set under conn.mu.
	lasting  bool // counted in conn.lasting
	follows  bool // counted in quota.followers
	released bool // it can no longer be counted there

	answered atomic.Bool // something was sent

	refused error      // why the call must not begin
	auth    *auth.Call // nil: nothing is checked, or it has not begun

	midBatch atomic.Bool         // a batch is partly received
	appended listenerbudget.Hold // of waitingAppends; it stands here to save an allocation
}

// The states of call.begun. A call either reaches a handler or is abandoned first.
const (
	callNew int32 = iota
	callBegun
	callAbandoned
)

// from returns the caller's address, for messages.
func (c *call) from() string {
	if c.local != nil {
		return c.local.Peer
	}
	if c.peer == nil {
		return ""
	}
	return c.peer.String()
}

type callKey struct{}

// callOf returns the call that ctx belongs to. Every handler's context has one.
func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// farDeadline is the deadline from which a call is refused by its handler and not by tap. After a refusal in tap, gRPC
// would keep the deadline's timer until it fires.
const farDeadline = time.Minute

// tap creates and counts the call for a new stream. It runs under a lock of the connection, before the stream has a
// goroutine, so refusing excess calls here costs almost nothing.
func (s *Server) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	m := s.methods[info.FullMethodName]
	if m == nil || ctx.Err() != nil {
		return ctx, nil
	}
	c := &call{s: s, m: m, start: time.Now(), request: requestID(info.Header.Get(rpc.MetadataRequest))}
	if p, ok := peer.FromContext(ctx); ok {
		c.conn, c.peer = connOf(p.Addr), p.Addr
	}
	if c.conn != nil {
		c.conn.addDelay(c.conn.pause(c.start))
	}
	if v := info.Header.Get(rpc.MetadataForwarded); len(v) == 1 && v[0] == "1" {
		ctx = rpc.WithForwarded(ctx)
	}
	c.refused = c.take()
	if c.conn != nil {
		s.throttle(c.conn, c.refused != nil)
	}
	if c.refused != nil {
		if end, ok := ctx.Deadline(); !ok || time.Until(end) < farDeadline {
			return ctx, c.finish(ctx, c.refused)
		}
	}
	ctx = c.attach(ctx)
	c.ended = ctx.Done()
	if c.counted {
		c.unwatch = context.AfterFunc(ctx, c.abandon)
	}
	return ctx, nil
}

// attach returns the context in which the handler finds the call, and which c.cancel ends.
func (c *call) attach(ctx context.Context) context.Context {
	ctx, c.cancel = context.WithCancelCause(ctx)
	return context.WithValue(ctx, callKey{}, c)
}

// take counts the call against its quotas, or returns the reason to refuse it.
func (c *call) take() error {
	if c.conn == nil {
		return nil
	}
	c.quota, c.own = &c.s.clients, &c.conn.clients
	if c.m.peers {
		c.quota, c.own = &c.s.peers, &c.conn.peers
	}
	switch {
	case c.conn.denied != nil:
		return c.conn.denied
	case c.m.peers && !c.conn.isPeer():
		return errNoNode
	case !c.quota.calls.take(c.conn, &c.own.calls, c.quota.spare(c.m)):
		return c.quota.full
	case !c.quota.waiting.take(c.conn, &c.own.waiting, 0):
		c.quota.calls.give(c.conn, &c.own.calls)
		return errTooManyWaiting
	}
	c.counted = true
	if c.m.reads {
		c.quota.reads.Add(1)
	}
	c.conn.begins(c)
	c.waiting.Store(true)
	c.s.metrics.running.Inc()
	return nil
}

// give releases the quotas that take acquired.
func (c *call) give() {
	c.arrived()
	if c.counted {
		c.counted = false
		if c.m.reads {
			c.quota.reads.Add(-1)
		}
		c.uncountLasting()
		c.conn.ends(c)
		c.quota.backlog.end(c)
		c.quota.calls.give(c.conn, &c.own.calls)
		c.s.metrics.running.Dec()
	}
}

// abandon is called when the stream ends. If no handler has the call yet, it releases the call's quotas, and no handler
// will serve it.
func (c *call) abandon() {
	if c.begun.CompareAndSwap(callNew, callAbandoned) {
		c.give()
	}
}

// These are built once, because a client may be refused a thousand times a second.
var (
	errTooManyWaiting = rpc.Status(&api.BusyError{What: "too many calls that have not sent anything", RetryAfter: time.Second})
	errNoNode         = rpc.Status(fmt.Errorf("%w: only the nodes of the cluster make that call", api.ErrForbidden))
)

// tooManyCalls builds callQuota.full.
func tooManyCalls(setting string, most int) error {
	return rpc.Status(&api.BusyError{What: fmt.Sprintf("too many calls at a time: %s is %d", setting, most), RetryAfter: time.Second})
}

// arrived ends the wait for the first message. It reports whether that wait has timed out, which cancels the call.
func (c *call) arrived() (late bool) {
	if !c.waiting.CompareAndSwap(true, false) {
		return false
	}
	late = c.timer != nil && !c.timer.Stop()
	c.quota.waiting.give(c.conn, &c.own.waiting)
	return late
}

// lateError is the error of a call whose request has not come in time.
func (c *call) lateError() error {
	return fmt.Errorf("%w: the request did not come within %v", api.ErrInvalid, c.s.cfg.Limits.StallTimeout)
}

// requestID returns the client's request id if it is safe to log, and otherwise "".
func requestID(ids []string) string {
	if len(ids) == 0 || len(ids[0]) > rpc.RequestIDBytesMax {
		return ""
	}
	for _, b := range []byte(ids[0]) {
		if b <= ' ' || b > '~' {
			return ""
		}
	}
	return ids[0]
}
