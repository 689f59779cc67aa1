package server

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// ownCalls is how many calls a connection may always have, whatever other connections use.
const ownCalls = 8

const (
	// resetWindow is the period over which cancelled calls are counted.
	resetWindow = 10 * time.Second
	// unansweredCost is the weight of a call that is cancelled before any response. It has cost the server work and
	// given its client nothing.
	unansweredCost = 10
	// resetPause is the delay before each call of a connection, per tenth of Limits.Resets that unanswered
	// cancellations have used up.
	resetPause = time.Millisecond
)

// conn is one connection, and its use of the server's limits.
type conn struct {
	net.Conn
	s     *Server
	trial bool // it arrived while the client quota was full
	close sync.Once
	err   error // of Close

	// Set before gRPC gets the connection; see secure.
	stream io.ReadWriter        // Conn, or TLS on top of it
	tls    *tls.ConnectionState // nil: plain
	denied error                // why all its calls are refused

	in    inbound     // gRPC has no buffer of its own
	due   time.Time   // deadline for the HTTP/2 handshake
	heard atomic.Bool // at least one byte was read
	early []byte      // HTTP/2 bytes that begin has read; owned by the reading goroutine
	kind  connKind    // guarded by conns.mu

	mu         sync.Mutex
	spoken     bool // the HTTP/2 handshake is complete
	clients    own  // its share of Server.clients
	peers      own  // its share of Server.peers
	lasting    int  // its following reads and append streams
	resets     int  // weighted count of the cancelled calls in the window that began at since
	unanswered int  // the part of resets from calls without a response
	since      time.Time
	penalized  time.Time // end of the penalty; see penalize

	lastingEnded chan struct{} // closed when lasting falls; nil: no call waits for that. Guarded by mu

	crossZone atomic.Pointer[traffic] // nil: the other end has named no other zone

	appendStreams atomic.Int64 // of LogService.Append

	delay atomic.Int64 // delay before the next read, in ns

	frames framing          // owned by the reading goroutine, as is held
	held   readPause        // what the next read waits for
	calls  map[uint32]*call // those in progress, by stream; guarded by mu
}

// own is a connection's share of a callQuota.
type own struct{ calls, waiting int }

// connOf finds the connection that an address came from.
func connOf(a net.Addr) *conn {
	if p, ok := a.(peerAddr); ok {
		return p.conn
	}
	return nil
}

// peerAddr is the address of a connection's other end, and the connection.
type peerAddr struct {
	net.Addr
	conn *conn
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return peerAddr{c.Conn.RemoteAddr(), c} }

// Read implements net.Conn. gRPC reads frame by frame, so a pause caused by one frame delays the next. No lock is held
// during the pause.
func (c *conn) Read(b []byte) (int, error) {
	c.s.waitFor(readPause{most: time.Duration(c.delay.Swap(0))})
	c.s.waitFor(c.held)
	c.held = readPause{}
	n, err := c.in.read(c, b)
	if t := c.crossZone.Load(); t != nil {
		t.received.Add(float64(n))
	}
	c.frames.saw(b[:n], c.onData)
	return n, err
}

// begins registers a call, whose headers were the last frame read.
func (c *conn) begins(x *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil {
		c.calls = make(map[uint32]*call)
	}
	x.stream = c.frames.stream
	c.calls[x.stream] = x
}

func (c *conn) ends(x *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.calls, x.stream)
}

// onData counts a data frame for its call. If the stream has no call, gRPC drops the data.
func (c *conn) onData(stream uint32, bytes int) {
	c.mu.Lock()
	x := c.calls[stream]
	c.mu.Unlock()
	if x != nil {
		x.onData(bytes)
	}
}

// addDelay delays the next read of the connection by d.
func (c *conn) addDelay(d time.Duration) { c.delay.Add(int64(d)) }

// waitFor waits out a pause, unless the server drains.
func (s *Server) waitFor(w readPause) {
	if w.most <= 0 {
		return
	}
	t := time.NewTimer(w.most)
	defer t.Stop()
	select {
	case <-t.C:
	case <-w.taken:
	case <-s.drained.Done():
	}
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.stream.Write(b)
	c.s.metrics.sent.Add(float64(n))
	if t := c.crossZone.Load(); t != nil {
		t.sent.Add(float64(n))
	}
	return n, err
}

// SetDeadline implements net.Conn. gRPC lifts its deadline after the handshake.
func (c *conn) SetDeadline(t time.Time) error {
	if c.denied != nil {
		t = c.due
	} else if t.IsZero() {
		c.mu.Lock()
		c.spoken = true
		c.mu.Unlock()
	} else if !c.speaks() && t.After(c.due) {
		t = c.due // the time spent waiting for the preface counts too
	}
	return c.Conn.SetDeadline(t)
}

func (c *conn) speaks() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spoken
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.close.Do(func() {
		c.s.conns.remove(c)
		c.s.metrics.connections.Dec()
		if !c.speaks() && !c.trial {
			c.s.metrics.handshakes.Inc()
		}
		c.err = c.Conn.Close()
		c.in.close(c.s)
	})
	return c.err
}

// reset counts a cancelled call, and reports whether the connection is over its limit.
func (c *conn) reset(now time.Time, answered bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.since) > resetWindow {
		c.since = now
		c.resets = 0
		c.unanswered = 0
	}
	if answered {
		c.resets++
	} else {
		c.resets += unansweredCost
		c.unanswered += unansweredCost
	}
	return c.resets > c.s.cfg.Limits.Resets
}

// pause returns how long the next call must wait. A client that starts calls only to cancel them is slowed down long
// before its connection is closed.
func (c *conn) pause(now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.since) > resetWindow {
		return 0
	}
	return min(time.Duration(10*c.unanswered/c.s.cfg.Limits.Resets), 10) * resetPause
}

// callQuota limits the calls of one kind: those of clients, or those of other nodes.
type callQuota struct {
	full      error // refuses a call beyond calls
	calls     pool  // in progress
	waiting   pool  // of these, without their first message
	backlog   *backlog
	reads     atomic.Int64 // of the calls in progress
	followers atomic.Int64 // of the reads
}

// spare returns by how many calls one of m may exceed the limit. Reads can last for ever, so they must not take the last
// room for the other calls. Nor may followers take that of the reads that end: countIfLasting refuses one that has.
func (q *callQuota) spare(m *method) int {
	if m.reads {
		return min(q.calls.most/spareShare/2, int(q.followers.Load()))
	}
	return min(q.calls.most/spareShare, int(q.reads.Load()))
}

// pool is a limit shared by all connections. The first ownCalls of each connection do not count against it.
type pool struct {
	most int

	mu   sync.Mutex
	used int
}

// spareShare is the ratio of Limits.Calls to the calls beyond it that are no reads.
const spareShare = 8

// take acquires one unit for a connection that holds *own of them. conn.mu guards *own. spare raises the limit.
func (p *pool) take(c *conn, own *int, spare int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *own >= ownCalls {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.used >= p.most+spare {
			return false
		}
		p.used++
	}
	*own++
	return true
}

// overdrawn reports whether the last unit of a connection that holds own of them is beyond the limit.
func (p *pool) overdrawn(own int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return own > ownCalls && p.used > p.most
}

func (p *pool) give(c *conn, own *int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *own--; *own >= ownCalls {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.used--
	}
}
