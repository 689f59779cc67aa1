package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
)

const (
	// HandshakeByte is the first byte that a TLS client sends. No plain protocol of
	// wpd's begins with it.
	HandshakeByte = 0x16
	// handshakeBytesMax bounds what a client may send before its handshake is over.
	// crypto/tls alone would buffer ten times as much for an unknown client.
	handshakeBytesMax = 32 << 10
	// recordBytes is the most that one TLS record carries.
	recordBytes = 16 << 10
	// writeBytes is how much is encrypted for one write to the network.
	writeBytes = 128 << 10
)

var errHandshakeTooLarge = fmt.Errorf("the TLS handshake is larger than %d bytes", handshakeBytesMax)

// Conn is a TLS connection whose handshake is over.
type Conn struct {
	*tls.Conn
	wire *wire

	writing sync.Mutex // held during Write
}

// Close closes the network connection at once. tls.Conn would first send an
// alert, and wait up to 5 s for a peer that does not read. The protocols above
// frame their messages, so they notice a truncation without the alert.
func (c *Conn) Close() error { return c.wire.Close() }

// Write implements net.Conn. crypto/tls makes a system call for each record, which
// costs more than encrypting it, so Write sends several records at once.
func (c *Conn) Write(b []byte) (n int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if len(b) <= recordBytes {
		return c.Conn.Write(b)
	}
	for n < len(b) {
		c.wire.hold()
		m, err := c.Conn.Write(b[n:min(len(b), n+writeBytes)])
		if err = errors.Join(err, c.wire.flush()); err != nil {
			return n, err
		}
		n += m
	}
	return n, nil
}

// wire is the connection below TLS.
type wire struct {
	net.Conn
	early []byte // read from Conn already
	left  int    // how much more may be read; negative: no limit

	mu   sync.Mutex // tls.Conn.Read writes too, for example alerts
	held *[]byte    // records that wait for flush; nil: Write sends at once
}

var heldRecords = sync.Pool{New: func() any { return new(make([]byte, 0, writeBytes+1024)) }}

func (w *wire) Read(b []byte) (n int, err error) {
	switch {
	case len(w.early) > 0:
		n = copy(b, w.early)
		w.early = w.early[n:]
		return n, nil
	case w.left < 0:
		return w.Conn.Read(b)
	case w.left == 0:
		return 0, errHandshakeTooLarge
	}
	n, err = w.Conn.Read(b[:min(len(b), w.left)])
	w.left -= n
	return n, err
}

func (w *wire) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held == nil {
		return w.Conn.Write(b)
	}
	*w.held = append(*w.held, b...)
	return len(b), nil
}

func (w *wire) hold() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held = heldRecords.Get().(*[]byte)
}

func (w *wire) flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, err := w.Conn.Write(*w.held)
	*w.held = (*w.held)[:0]
	heldRecords.Put(w.held)
	w.held = nil
	return err
}

// Accept does the server's side of the handshake, within the deadline of c. early
// is what the caller has read from c already.
func Accept(c net.Conn, early []byte, config *tls.Config) (*Conn, error) {
	w := &wire{Conn: c, early: early, left: handshakeBytesMax}
	t := tls.Server(w, config)
	if err := t.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	w.left = -1
	return &Conn{Conn: t, wire: w}, nil
}

// A Dialer connects to host:port.
type Dialer = func(ctx context.Context, addr string) (net.Conn, error)

// DialTLS returns a dialer that does the client's side of a handshake on each
// connection of dial. It offers protocols by ALPN. Its error is a *RefusedError if
// dialing again would not help.
func DialTLS(dial Dialer, config func() *tls.Config, protocols ...string) Dialer {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		cfg := config().Clone()
		if cfg.NextProtos = protocols; cfg.ServerName == "" {
			cfg.ServerName = host
		}
		w := &wire{Conn: c, left: -1}
		t := tls.Client(w, cfg)
		if err := t.HandshakeContext(ctx); err != nil {
			_ = c.Close() // the handshake's error says more
			return nil, Explain(err)
		}
		return &Conn{Conn: t, wire: w}, nil
	}
}

// RefusedError is a handshake that failed because of how one end is configured.
type RefusedError struct {
	Cause string
	Err   error
}

func (e *RefusedError) Error() string { return e.Cause + ": " + e.Err.Error() }
func (e *RefusedError) Unwrap() error { return e.Err }

// Explain turns the error of a client's handshake into a *RefusedError, unless the
// network caused it.
func Explain(err error) error {
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return &RefusedError{"the server does not use TLS at this port", err}
	}
	if v, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &RefusedError{"the server's certificate is not accepted", v.Err}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return &RefusedError{"the server refused the TLS handshake", op.Err}
	}
	return fmt.Errorf("TLS handshake: %w", err)
}
