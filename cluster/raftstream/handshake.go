package raftstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// HelloTimeout bounds a connection's handshake.
const HelloTimeout = 5 * time.Second

// ErrImpostor means that Dial reached a node other than the one it meant.
var ErrImpostor = errors.New("a different node answered at this address")

// handleIncoming completes the handshake of an incoming connection. It then hands the
// connection to Raft, or answers its reach query.
func (s *Layer) handleIncoming(c *stream) {
	reach, err := s.serverHandshake(c)
	if err != nil {
		_ = c.Close()
		if s.ctx.Err() == nil {
			s.refused(c.RemoteAddr(), err)
		}
		return
	}
	if reach {
		if err := errors.Join(s.serveReach(c), c.Close()); err != nil {
			s.logger.Debug("tell a member which nodes this one reaches", "err", err)
		}
		return
	}
	select {
	case s.accepted <- c:
	case <-s.ctx.Done():
		_ = c.Close()
	}
}

// refused counts and logs an incoming connection whose handshake failed.
func (s *Layer) refused(from net.Addr, err error) {
	s.onRefuse()
	if dropped, ok := s.limit.Allow(); ok {
		s.logger.Warn("a connection to raft's address was refused", "from", from, "err", err, "unlogged", dropped)
	}
}

// serverHandshake performs the handshake of an incoming connection. reach says that the
// connection is for serveReach.
func (s *Layer) serverHandshake(c *stream) (reach bool, _ error) {
	if err := c.SetDeadline(time.Now().Add(HelloTimeout)); err != nil {
		return false, err
	}
	theirs, err := ReadHello(c)
	if err != nil {
		return false, err
	}
	ours := s.verifier.Hello()
	if theirs.Cluster != ours.Cluster {
		// Send no reply, which would reveal the cluster's id to an outsider.
		return false, fmt.Errorf("node %q is of cluster %s", theirs.From, theirs.Cluster)
	}
	ours.To, ours.Reach = theirs.From, theirs.Reach && s.reach != nil
	if theirs.To != ours.From {
		ours.Verdict = VerdictElsewhere
	} else {
		ctx, cancel := context.WithTimeout(s.ctx, HelloTimeout)
		ours.Verdict = s.verifier.Verify(ctx, theirs)
		cancel()
	}
	if _, err := c.Write(ours.Encode()); err != nil {
		return false, err
	}
	if ours.Verdict != VerdictWelcome {
		return false, fmt.Errorf("node %q, boot %d: %s", theirs.From, theirs.Boot, ours.Verdict)
	}
	s.setPeer(c, theirs.From)
	return ours.Reach, c.SetDeadline(time.Time{})
}

// ReadHello reads and decodes one Hello.
func ReadHello(r io.Reader) (Hello, error) {
	b := make([]byte, HelloBytes)
	if n, err := io.ReadFull(r, b); err != nil {
		return Hello{}, fmt.Errorf("it sent %d bytes of a hello: %w", n, err)
	}
	return decodeHello(b)
}

// Dial implements raft.StreamLayer.
func (s *Layer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	a, ok := ParseAddr(address)
	if !ok {
		return nil, fmt.Errorf("dial %s: it has no network address yet", address)
	}
	if a.Identity == s.address.Identity {
		return s.dialSelf()
	}
	ctx, cancel := context.WithTimeout(s.ctx, min(timeout, HelloTimeout))
	defer cancel()
	c, err := s.connect(ctx, a, false)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// connect dials another member and completes the handshake. See Hello.Reach for reach.
func (s *Layer) connect(ctx context.Context, a Addr, reach bool) (*stream, error) {
	c, err := s.dial(ctx, a.HostPort)
	if err != nil {
		if Refused(err) {
			s.reportBreak(a.Identity)
		}
		return nil, fmt.Errorf("dial %s: %w", a, err)
	}
	x, err := s.track(c, false)
	if err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("dial %s: %w", a, err)
	}
	if err := s.clientHandshake(ctx, x, a.Identity, reach); err != nil {
		_ = x.Close()
		return nil, fmt.Errorf("dial %s: %w", a, err)
	}
	return x, nil
}

// clientHandshake performs the handshake of an outgoing connection.
func (s *Layer) clientHandshake(ctx context.Context, c *stream, to string, reach bool) error {
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	ours := s.verifier.Hello()
	ours.To, ours.Reach = to, reach
	if _, err := c.Write(ours.Encode()); err != nil {
		return err
	}
	theirs, err := ReadHello(c)
	if err != nil {
		return err
	}
	switch {
	case theirs.Cluster != ours.Cluster:
		return fmt.Errorf("%w: node %q of cluster %s", ErrImpostor, theirs.From, theirs.Cluster)
	case theirs.Verdict != VerdictWelcome && theirs.Verdict != VerdictRemoved:
		return fmt.Errorf("refused by node %q: %s", theirs.From, theirs.Verdict)
	case theirs.From != to:
		return fmt.Errorf("%w: node %q", ErrImpostor, theirs.From)
	}
	if v := s.verifier.Verify(ctx, theirs); v != VerdictWelcome {
		return fmt.Errorf("%w: node %q, boot %d: %s", ErrImpostor, theirs.From, theirs.Boot, v)
	}
	if theirs.Verdict == VerdictRemoved {
		s.verifier.Removed()
		return fmt.Errorf("refused by node %q: %s", to, theirs.Verdict)
	}
	if reach && !theirs.Reach {
		return errors.ErrUnsupported
	}
	s.setPeer(c, to)
	return c.SetDeadline(time.Time{})
}

// dialSelf connects this member to itself through an in-memory pipe.
func (s *Layer) dialSelf() (net.Conn, error) {
	here, there := net.Pipe()
	near, err := s.track(here, false)
	if err != nil {
		return nil, err
	}
	far, err := s.track(there, false)
	if err != nil {
		_ = near.Close()
		return nil, err
	}
	select {
	case s.accepted <- far:
		return near, nil
	case <-s.ctx.Done():
		_ = far.Close()
		_ = near.Close()
		return nil, net.ErrClosed
	}
}
