package drivers

import (
	"context"
	"net"
	"time"
)

const (
	unsentBytesMax  = 128 << 10
	unsentUnbounded = 1 << 30
	// A connection is fast if it takes fastBytes within fastWithin. That is more than the buffers on its way hold.
	fastBytes  = 8 << 20
	fastWithin = time.Second
)

// boundedConn bounds the bytes that its socket holds and has not sent yet. The system would otherwise take megabytes at
// once, and an upload on a slow link would look finished and then silent: it would be hedged, and time out.
//
// A fast connection loses the bound, because its socket would run empty whenever the processors are busy.
// Writes must not overlap.
type boundedConn struct {
	net.Conn
	bounded bool
	since   time.Time
	written int // since then
}

func dialStore(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}
	conn, err := dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	// Some systems lack the option, and the connection works without it.
	return &boundedConn{Conn: conn, bounded: limitUnsent(conn, unsentBytesMax) == nil}, nil
}

func (c *boundedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.bounded && c.provesFast(n) {
		c.bounded = limitUnsent(c.Conn, unsentUnbounded) != nil
	}
	return n, err
}

// provesFast counts the bytes of a write that has just ended.
func (c *boundedConn) provesFast(bytes int) bool {
	if now := time.Now(); now.Sub(c.since) > fastWithin {
		c.since = now
		c.written = 0
		return false
	}
	c.written += bytes
	return c.written >= fastBytes
}
