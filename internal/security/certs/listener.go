package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// ErrPlain is a connection without TLS at a port that requires it.
var ErrPlain = errors.New("this port requires TLS, but the client connected without it")

// ErrHandshake is a failed handshake of a connection from [ListenLenient], such as one with a version of TLS that is not allowed.
var ErrHandshake = errors.New("the TLS handshake failed")

// Listen returns a listener whose connections do the TLS handshake in their first
// Read or Write, within their deadline. With allowPlain, a client may also speak
// the protocol above without TLS. The client must speak first.
func Listen(l net.Listener, config func() *tls.Config, allowPlain bool) net.Listener {
	return &listener{Listener: l, config: config, allowPlain: allowPlain}
}

// ListenLenient is Listen for a protocol that has other credentials too. The handshake goes on if the client's
// certificate does not verify. [PeerOf] then finds no peer, and [FaultOf] says why.
func ListenLenient(l net.Listener, config func() *tls.Config, allowPlain bool) net.Listener {
	return &listener{Listener: l, config: config, allowPlain: allowPlain, lenient: true}
}

type listener struct {
	net.Listener
	config     func() *tls.Config
	allowPlain bool
	lenient    bool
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
	secure atomic.Pointer[handshake]
}

// handshake is the result of a TLS handshake that the server has accepted.
type handshake struct {
	state tls.ConnectionState
	fault error // why state has no verified chain for the client's certificate
}

func (c *accepted) begin() {
	first := make([]byte, 1)
	_, c.err = io.ReadFull(c.Conn, first)
	switch {
	case c.err != nil:
	case first[0] == HandshakeByte:
		c.err = c.acceptTLS(first)
	case c.from.allowPlain:
		c.stream = &wire{Conn: c.Conn, early: first, left: -1}
	default:
		c.err = ErrPlain
	}
}

func (c *accepted) acceptTLS(first []byte) error {
	config := c.from.config()
	verifyLater := c.from.lenient && config.ClientAuth == tls.VerifyClientCertIfGiven
	if verifyLater {
		config = config.Clone()
		config.ClientAuth = tls.RequestClientCert // the client must still prove that it has the key
	}
	t, err := Accept(c.Conn, first, config)
	if err != nil && c.from.lenient {
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	if err != nil {
		return err
	}
	h := &handshake{state: t.ConnectionState()}
	if verifyLater {
		h.state, h.fault = Verified(t, config)
	}
	c.stream = t
	c.secure.Store(h)
	return nil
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

// SocketOf returns the connection below one from [Listen], and any other connection as it is.
func SocketOf(c net.Conn) net.Conn {
	if a, ok := c.(*accepted); ok {
		return a.Conn
	}
	return c
}

// StateOf returns the TLS state of a connection from [Listen]; nil if it is plain
// or its handshake is not over.
func StateOf(c net.Conn) *tls.ConnectionState {
	if a, ok := c.(*accepted); ok {
		if h := a.secure.Load(); h != nil {
			return new(h.state)
		}
	}
	return nil
}

// FaultOf returns why the client's certificate does not count on a connection from [ListenLenient]; nil if it
// does, or if there is none.
func FaultOf(c net.Conn) error {
	if a, ok := c.(*accepted); ok {
		if h := a.secure.Load(); h != nil {
			return h.fault
		}
	}
	return nil
}
