package raftstream

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"
)

// OnBreak sets a function that is called when a member ends a connection that raft has used,
// or refuses one. That is only a hint of a crash: Mute and Drop end connections too. f must
// not block.
func (s *Layer) OnBreak(f func(identity string)) { s.onBreak.Store(&f) }

func (s *Layer) reportBreak(identity string) {
	if f := s.onBreak.Load(); f != nil {
		(*f)(identity)
	}
}

// Read implements net.Conn.
func (s *stream) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n > 0 && s.handshakeDone.Load() {
		s.used.Store(true)
	}
	s.noteError(err)
	return n, err
}

// Write implements net.Conn.
func (s *stream) Write(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.noteError(err)
	return n, err
}

// noteError reports to OnBreak that the peer ended a connection that Raft has used. The
// connections of Refuses are never used, so two members cannot keep triggering each other's
// probes.
func (s *stream) noteError(err error) {
	if err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) && s.used.Load() {
		s.layer.reportBreak(s.peer) // peer is set before handshakeDone
	}
}

// Refused reports whether a dial failed because nothing listens at the address.
func Refused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// Refuses reports whether a member's address refuses a connection. ctx must have a deadline.
func (s *Layer) Refuses(ctx context.Context, a Addr) bool {
	c, err := s.dial(ctx, a.HostPort)
	if err != nil {
		return Refused(err)
	}
	x, err := s.track(c, false)
	if err != nil {
		_ = c.Close()
		return false
	}
	// Complete the handshake, or the member would log a refused connection. Its outcome says
	// nothing about a crash.
	_ = s.clientHandshake(ctx, x, a.Identity, false)
	_ = x.Close()
	return false
}
