package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// The limits of a request's size.
	anonymousBytesMax = 64 << 10
	requestBytesMax   = 4 << 20
	produceBytesMax   = 100 << 20

	loginTimeout = 10 * time.Second // from connecting until the first request that needs credentials
	idleTimeout  = 10 * time.Minute // as Kafka's connections.max.idle.ms, so clients expect it
	// closeLinger is the time that a client has to read its last acknowledgement. Closing a socket with
	// unread requests resets it, and the client would send stored records again.
	closeLinger = 250 * time.Millisecond

	headerBytes = 8 // of a request: key, version and correlation id
)

// protocolError is a request that no response can refuse. It closes the connection.
type protocolError struct{ error }

func malformed(format string, args ...any) error { return protocolError{fmt.Errorf(format, args...)} }

// conn is one client's connection. Its reader decodes requests, and starts those that may
// overlap. Its writer runs the others, and sends all responses in the order of the requests.
type conn struct {
	server   *Server
	listener *listener
	socket   net.Conn
	in       *bufio.Reader
	peer     string
	opened   time.Time

	ctx     context.Context // ends with the connection
	end     context.CancelCauseFunc
	waiting context.Context         // also ends when the connection drains
	drain   context.CancelCauseFunc // reads no more requests, and ends the connection once the others are answered
	queue   *queue
	unsent  atomic.Int32 // exchanges that the writer has not finished
	known   atomic.Bool  // the credentials were accepted
	mirror  atomic.Bool  // the client's software is largevalue.MirrorSoftware

	// withoutAcks says that the last Produce had acks=0. Such a client may close the connection right after it
	// has sent its batches, and they must still be stored.
	withoutAcks atomic.Bool

	held       atomic.Int64  // decoded bytes of unanswered requests
	unbudgeted atomic.Int64  // those that no budget counts
	released   chan struct{} // keeps one signal that held has fallen

	// The reader and the SASL handlers take turns with these.
	cred      auth.Credentials
	mechanism string
	scram     *scramExchange // nil: none is in progress
	bareToken bool           // the next frame is a SASL message without a header
	unwatch   func()
	expires   time.Time // of the login; zero: never

	idempotent int64 // of the reader: the last producer id that was found to have no transactional id

	fetches connFetches // of the writer
}

// exchange is a request that waits for its response.
type exchange struct {
	request
	correlation int32
	version     int16
	begun       time.Time
	answer      answer
	held        int64         // its part of conn.held
	unbudgeted  int64         // its part of conn.unbudgeted
	done        chan struct{} // nil if later requests may overlap with it
	next        *exchange     // in the queue
}

func (x *exchange) release() {
	x.frame.Release()
	x.decoded.Release()
	x.conn.unbudgeted.Add(-x.unbudgeted)
	x.unbudgeted = 0
	x.conn.held.Add(-x.held)
	x.held = 0
	signal(x.conn.released)
}

func (s *Server) serveConn(socket net.Conn, l *listener) {
	c := &conn{
		server: s, listener: l, socket: socket, in: bufio.NewReaderSize(socket, 4<<10), peer: socket.RemoteAddr().String(), opened: time.Now(),
		queue: newQueue(), released: make(chan struct{}, 1), unwatch: func() {},
	}
	c.cred.Peer = c.peer
	c.ctx, c.end = context.WithCancelCause(s.closing)
	context.AfterFunc(c.ctx, func() { _ = socket.Close() }) // the cause says what went wrong
	c.waiting, c.drain = context.WithCancelCause(c.ctx)
	defer context.AfterFunc(s.draining, func() { c.drain(api.ErrClosed) })()
	// No response can say that a node is sick. After a disconnect, a client asks another broker for the metadata.
	defer s.cfg.Withdrawal.OnRefusal(c.end)()
	defer s.cfg.Withdrawal.LimitRead(c.ctx, health.ConnectionGrace, c.drain)()

	// The reader may be blocked in the socket when the connection drains, so the writer ends it.
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.writeAll()
	}()
	if err := c.readAll(); errors.Is(err, api.ErrNotAllowed) || errors.Is(err, api.ErrUnavailable) {
		c.drain(err) // the client would repeat the requests that it has no answer to
	} else if c.waiting.Err() == nil {
		c.end(err)
	}
	c.queue.close()
	<-written
	c.unwatch()
	c.fetches.close()
	c.report(context.Cause(c.ctx))
}

// report counts and logs a connection that the server had to close.
func (c *conn) report(err error) {
	var reason string
	switch {
	case errors.As(err, new(protocolError)), errors.Is(err, certs.ErrPlain):
		reason = closedMalformed
	case errors.Is(err, api.ErrNotAllowed):
		reason = closedDenied
	case errors.Is(err, os.ErrDeadlineExceeded):
		reason = closedStalled
	case errors.Is(err, certs.ErrHandshake):
		reason = closedMalformed
	default:
		c.server.cfg.Logger.Debug("a Kafka connection ended", "peer", c.peer, "err", err)
		return
	}
	c.server.metrics.closed.WithLabelValues(reason).Inc()
	c.server.warn("closed a Kafka connection", "peer", c.peer, "err", err)
}

func (c *conn) readAll() error {
	var last chan struct{} // of the last request, unless the next may overlap with it
	hangUp := c.newHangUpTimer()
	defer hangUp.Stop()
	for {
		// Reading on during a long request is how the server notices that the client has gone.
		hangUp.Stop()
		if err := c.awaitRequest(last); err != nil {
			return err
		}
		hangUp.Reset(hangUpCheckEvery)
		if last != nil {
			<-last
		}
		c.awaitRoom()
		if err := context.Cause(c.waiting); err != nil {
			return err
		}
		x, err := c.read()
		if err != nil {
			return err
		}
		last = nil
		if x != nil {
			last = x.done
			c.queue.push(x)
		}
	}
}

// awaitRequest returns when the next request has begun to arrive.
func (c *conn) awaitRequest(last chan struct{}) error {
	for c.in.Buffered() == 0 {
		known, deadline := c.known.Load(), c.opened.Add(loginTimeout)
		if known {
			deadline = time.Now().Add(idleTimeout)
		}
		if err := c.socket.SetReadDeadline(deadline); err != nil {
			return err
		}
		_, err := c.in.Peek(1)
		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case known && c.unsent.Load() == 0:
			return io.EOF
		case !known:
			if last != nil {
				<-last // it may be the SASL exchange
			}
			// A client may need no SASL, and have nothing to ask yet.
			if c.known.Load() {
				continue
			}
			switch refusal := c.login(c.waiting); {
			case c.refusesCertificate(refusal):
				return refusal
			case refusal != nil:
				return fmt.Errorf("the client did not authenticate within %v: %w", loginTimeout, err)
			}
		}
	}
	return nil
}

// read reads and decodes one request. It returns nil if that needs no response.
func (c *conn) read() (_ *exchange, err error) {
	s := c.server
	x := &exchange{request: request{
		conn:     c,
		frame:    s.memory.frames.HoldValue(),
		decoded:  s.memory.decoded.HoldValue(),
		response: s.memory.responses.HoldValue(),
	}}
	deadline := time.Now().Add(transferTimeout)
	var head [4 + headerBytes]byte
	if err := c.fill(head[:4], deadline); err != nil {
		return nil, err
	}
	size := int(int32(binary.BigEndian.Uint32(head[:])))
	if c.bareToken {
		return nil, c.readBareToken(x, size, deadline)
	}
	switch {
	case head[0] == certs.HandshakeByte:
		return nil, malformed("the client speaks TLS, but this port has none")
	case size < headerBytes || size > produceBytesMax:
		return nil, malformed("a request of %d bytes; want %d to %d", size, headerBytes, produceBytesMax)
	}
	if err := c.fill(head[4:], deadline); err != nil {
		return nil, err
	}
	key, version := int16(binary.BigEndian.Uint16(head[4:])), int16(binary.BigEndian.Uint16(head[6:]))
	x.endpoint = s.endpoints[key]
	x.version = version
	x.correlation = int32(binary.BigEndian.Uint32(head[8:]))
	e := x.endpoint
	tooNew := key == kmsg.ApiVersions.Int16() && version > e.max
	switch {
	case e == nil:
		return nil, malformed("the API %s (key %d) is not served", kmsg.NameForKey(key), key)
	case (version < e.min || version > e.max) && !tooNew:
		return nil, malformed("version %d of %s is not served; want %d to %d", version, e.name, e.min, e.max)
	}
	x.call, err = c.begin(e)
	denial := c.denialOf(e, size, err)
	if denial != nil {
		e = denial
		x.endpoint = denial
	} else if err != nil {
		return nil, err
	}
	if limit := sizeLimit(e); size > limit {
		return nil, malformed("a %s request of %d bytes is over the limit of %d", e.name, size, limit)
	}
	x.begun = time.Now()
	s.metrics.received.Add(float64(4 + size))
	// From here on the connection waits for the response when it drains.
	c.unsent.Add(1)
	owner := listenerbudget.Owner{Tenant: x.call.Tenant(), Flow: c.peer}
	x.frame.SetOwner(owner)
	x.response.SetOwner(owner)
	if auth.IsOpen(e.action) || denial != nil {
		x.frame = s.memory.logins.HoldValue()
		x.decoded = s.memory.logins.HoldValue()
	}
	earlier := c.unbudgeted.Load() // requests that overlap have smallBytes together
	in := &incoming{x: x, left: size - headerBytes, deadline: deadline}
	in.hold(int(earlier) + exchangeBytes)
	switch {
	case c.waiting.Err() != nil:
		err = context.Cause(c.waiting)
	case tooNew:
		in.skip(in.left)
		x.version = 0
		x.answer = func(context.Context) (kmsg.Response, error) { return olderVersions(e), nil }
		err = in.err
	case e.start != nil:
		x.clientID = in.string()
		in.flexible = x.body().IsFlexible()
		in.tags()
		x.answer, err = e.start(in)
	default:
		err = c.decode(in)
	}
	if err != nil {
		x.release()
		c.unsent.Add(-1)
		return nil, err
	}
	decoded := int64(x.decoded.Bytes())
	x.unbudgeted = min(decoded, smallBytes) - earlier
	c.unbudgeted.Add(x.unbudgeted)
	x.held = decoded - earlier
	c.held.Add(x.held)
	return x, nil
}

func (x *exchange) body() kmsg.Request {
	req := kmsg.RequestForKey(x.endpoint.key)
	req.SetVersion(x.version)
	return req
}

func sizeLimit(e *endpoint) int {
	switch {
	case auth.IsOpen(e.action):
		return anonymousBytesMax
	case e.start != nil:
		return produceBytesMax
	}
	return requestBytesMax
}

// reserve takes memory for the next size bytes. It waits for the first of them before, so a false
// length costs nothing.
func (c *conn) reserve(x *exchange, size int) error {
	if size <= smallBytes {
		return nil
	}
	err := c.receive(time.Now().Add(transferTimeout), func() error {
		_, err := c.in.Peek(c.in.Size())
		return err
	})
	if err != nil {
		return err
	}
	return takeMemory(c.waiting, &x.frame, size)
}

// decode reads a whole request, for a handler that does not read from the socket.
func (c *conn) decode(in *incoming) error {
	x, req := in.x, in.x.body()
	if err := c.reserve(x, in.left); err != nil {
		return err
	}
	in.resume()
	frame := in.read(make([]byte, in.left)) // the handler may keep parts of it
	if in.err != nil {
		return in.err
	}
	clientID, body, elements, err := inspect(frame, x.endpoint.layout, req)
	if err == nil {
		if err := takeMemory(c.waiting, &x.decoded, elements*elementBytes); err != nil {
			return err
		}
		x.clientID = string(clientID)
		err = req.ReadFrom(body)
	}
	if err != nil {
		return malformed("%s request, version %d: %w", x.endpoint.name, x.version, err)
	}
	if x.endpoint.begin != nil {
		x.answer = x.endpoint.begin(c.ctx, &x.request, req)
		return nil
	}
	x.done = make(chan struct{})
	x.answer = func(ctx context.Context) (kmsg.Response, error) { return x.endpoint.serve(ctx, &x.request, req) }
	return nil
}

// writeAll answers the queued requests. It empties the queue even after the connection has ended.
func (c *conn) writeAll() {
	var acknowledged time.Time
	for draining, open := c.waiting.Done(), true; open; {
		var x *exchange
		if x, open = c.queue.pop(draining); x == nil {
			draining = nil
		} else {
			if err := c.respond(x); err != nil {
				c.drain(err)
				c.linger(acknowledged)
			}
			x.release()
			x.response.Release()
			c.unsent.Add(-1)
			if x.done != nil {
				close(x.done)
			} else {
				acknowledged = time.Now()
			}
		}
		if !open || draining == nil && c.unsent.Load() == 0 {
			c.linger(acknowledged)
		}
	}
}

// linger ends a connection that drains, once closeLinger has passed since its last acknowledgement.
func (c *conn) linger(acknowledged time.Time) {
	select {
	case <-time.After(time.Until(acknowledged.Add(closeLinger))):
	case <-c.ctx.Done():
	}
	c.end(context.Cause(c.waiting))
}

// lastWords is the error of a handler whose response is sent before the connection is closed.
type lastWords struct{ error }

func (e lastWords) Unwrap() error { return e.error }

func (c *conn) respond(x *exchange) error {
	if err := context.Cause(c.ctx); err != nil {
		return err
	}
	ctx := c.waiting
	if x.done == nil {
		ctx = c.ctx // what was handed to a log is answered, also while the connection drains
	}
	resp, failure := x.answer(ctx)
	if failure != nil && !errors.As(failure, new(lastWords)) {
		return failure
	}
	x.endpoint.metrics.observe(time.Since(x.begun))
	if resp == nil {
		return nil
	}
	x.release()
	resp.SetVersion(x.version)
	b := binary.BigEndian.AppendUint32(buffer(x.responseBytes)[:4], uint32(x.correlation))
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		b = append(b, 0) // no tagged fields
	}
	b = resp.AppendTo(b)
	if b == nil {
		return fmt.Errorf("encode the response to %s: %w", x.endpoint.name, errLongString)
	}
	defer recycle(b)
	for _, used := range x.buffers {
		recycle(used)
	}
	// A client that pauses holds only the encoded response.
	x.answer, x.buffers = nil, nil
	x.response.Shrink(cap(b))
	if x.response.Bytes() == 0 {
		if err := takeMemory(c.ctx, &x.response, len(b)); err != nil {
			return err
		}
	}
	return errors.Join(failure, c.write(b, x.response.Charged()))
}
