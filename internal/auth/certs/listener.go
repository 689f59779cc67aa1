package certs

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// ErrPlain is a connection without TLS at a port that requires it.
var ErrPlain = errors.New("this port requires TLS, but the client connected without it")

// Listen returns a listener whose connections do the TLS handshake in their first
// Read or Write, within their deadline. With allowPlain, a client may also speak
// the protocol above without TLS. The client must speak first.
func Listen(l net.Listener, config func() *tls.Config, allowPlain bool) net.Listener {
	return &listener{l, config, allowPlain}
}

type listener struct {
	net.Listener
	config     func() *tls.Config
	allowPlain bool
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &accepted{Conn: c, from: l}, nil
}

// accepted is a connection of a listener.
type accepted struct {
	net.Conn
	from *listener

	once   sync.Once
	stream io.ReadWriter // set by once, unless err is
	err    error
	secure atomic.Pointer[Conn]
}

func (c *accepted) begin() {
	first := make([]byte, 1)
	_, c.err = io.ReadFull(c.Conn, first)
	switch {
	case c.err != nil:
	case first[0] == HandshakeByte:
		var t *Conn
		if t, c.err = Accept(c.Conn, first, c.from.config()); c.err == nil {
			c.stream = t
			c.secure.Store(t)
		}
	case c.from.allowPlain:
		c.stream = &wire{Conn: c.Conn, early: first, left: -1}
	default:
		c.err = ErrPlain
	}
}

func (c *accepted) Read(b []byte) (int, error) {
	if c.once.Do(c.begin); c.err != nil {
		return 0, c.err
	}
	return c.stream.Read(b)
}

func (c *accepted) Write(b []byte) (int, error) {
	if c.once.Do(c.begin); c.err != nil {
		return 0, c.err
	}
	return c.stream.Write(b)
}

// StateOf returns the TLS state of a connection from [Listen]; nil if it is plain
// or its handshake is not over.
func StateOf(c net.Conn) *tls.ConnectionState {
	if a, ok := c.(*accepted); ok {
		if t := a.secure.Load(); t != nil {
			return new(t.ConnectionState())
		}
	}
	return nil
}
