package server

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/rpc"
)

const (
	// trialsMax bounds the connections that came when there were enough of
	// clients, and have not said yet whether they are of a node. A further one
	// takes the place of the oldest that has said nothing, so that one that
	// speaks at once gets in however many come that are silent. Each costs a few
	// KB; that they are many, and not closed at once, slows down those who come
	// again as soon as they are.
	trialsMax = rpc.TrialConnectionsMax
	// trialTimeout bounds how long one of them may say nothing.
	trialTimeout = time.Second
)

// connKind is whom a connection is counted for.
type connKind int

const (
	kindClient connKind = iota
	kindPeer
	kindTrial // nobody yet
)

// errRefused says that there is no slot for a connection.
var errRefused = errors.New("the connection is not let in")

// conns are the connections of a server. Clients and nodes have slots of their
// own; which of them a connection is, the first bytes on it say.
type conns struct {
	clientsMax, peersMax, trialsMax int

	mu      sync.Mutex // guards what follows
	all     map[*conn]struct{}
	clients int
	peers   int
	trials  []*conn // the oldest first
}

// add counts a connection; nil: there are too many, or the server closes.
func (l *conns) add(nc net.Conn, s *Server) *conn {
	c := &conn{Conn: nc, stream: nc, s: s, due: time.Now().Add(s.cfg.Limits.HandshakeTimeout)}
	silent, err := l.admit(c)
	switch {
	case errors.Is(err, errRefused):
		s.refused(nc)
		return nil
	case err != nil:
		return nil
	case silent != nil:
		_ = silent.Close() // its reader finds out
	}
	s.metrics.connections.Inc()
	return c
}

// admit finds a slot for a connection, if need be that of a silent one, which is
// to be closed then. All who begin a call or end a connection wait for it, so it
// waits for nobody. Errors: errRefused, net.ErrClosed.
func (l *conns) admit(c *conn) (silent *conn, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case c.s.closing.Err() != nil:
		return nil, net.ErrClosed
	case l.clients < l.clientsMax:
		l.clients++
	default:
		if len(l.trials) >= l.trialsMax {
			i := slices.IndexFunc(l.trials, (*conn).silent)
			if i < 0 {
				return nil, errRefused
			}
			silent = l.trials[i]
			l.trials = slices.Delete(l.trials, i, i+1)
		}
		c.trial, c.kind = true, kindTrial
		l.trials = append(l.trials, c)
	}
	l.all[c] = struct{}{}
	return silent, nil
}

// silent says that nothing came on a connection yet. Between the two looks, hear
// may have taken what the one in the middle looks for.
func (c *conn) silent() bool { return !c.heard.Load() && !hasSpoken(c.Conn) && !c.heard.Load() }

func (l *conns) remove(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, c)
	l.uncountLocked(c)
}

func (l *conns) uncountLocked(c *conn) {
	switch c.kind {
	case kindClient:
		l.clients--
	case kindPeer:
		l.peers--
	case kindTrial:
		if i := slices.Index(l.trials, c); i >= 0 {
			l.trials = slices.Delete(l.trials, i, i+1)
		}
	}
}

// settle counts a connection for whom it turned out to be of; false: there are
// too many of them.
func (l *conns) settle(c *conn, peer bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	kind := kindClient
	if peer {
		kind = kindPeer
	}
	if _, ok := l.all[c]; !ok {
		return false // it is closed
	}
	if c.kind == kind {
		return true
	}
	if peer && l.peers >= l.peersMax || !peer && l.clients >= l.clientsMax {
		return false
	}
	l.uncountLocked(c)
	if c.kind = kind; peer {
		l.peers++
	} else {
		l.clients++
	}
	return true
}

// closeSilent closes the connections that do not speak HTTP/2 yet.
func (l *conns) closeSilent() {
	l.mu.Lock()
	var silent []*conn
	for c := range l.all {
		if !c.speaks() {
			silent = append(silent, c)
		}
	}
	l.mu.Unlock()
	for _, c := range silent {
		_ = c.Close() // nothing was said on it
	}
}

// isPeer says whether the connection is of a node.
func (c *conn) isPeer() bool {
	c.s.conns.mu.Lock()
	defer c.s.conns.mu.Unlock()
	return c.kind == kindPeer
}

// begin lets the connection in, or not, and reads its preface, which gRPC checks.
func (c *conn) begin() error {
	if err := c.hear(); err != nil {
		if c.trial || errors.Is(err, errRefused) {
			c.s.refused(c)
		}
		return err
	}
	if err := c.Conn.SetDeadline(c.due); err != nil {
		return err
	}
	rest := make([]byte, max(0, prefaceBytes-len(c.early)))
	n, err := io.ReadFull(c.stream, rest)
	c.s.metrics.received.Add(float64(n))
	c.early = append(c.early, rest...)
	return err
}

// hear reads what the connection says first, and counts it for whom it is of.
func (c *conn) hear() error {
	due := c.due
	if c.trial {
		due = time.Now().Add(min(trialTimeout, time.Until(due)))
	}
	if err := c.Conn.SetDeadline(due); err != nil {
		return err
	}
	said := make([]byte, len(rpc.PeerPreamble))
	n, err := c.Conn.Read(said)
	if n == 0 {
		return cmp.Or(err, io.ErrNoProgress)
	}
	c.heard.Store(true)
	if secured, err := c.secure(said[:n]); err != nil {
		return err
	} else if secured {
		if n, err = io.ReadAtLeast(c.stream, said, 1); err != nil {
			return err
		}
	}
	c.s.metrics.received.Add(float64(n))
	peer := said[0] == rpc.PeerPreamble[0] // which HTTP/2 does not begin with
	if peer {
		if _, err := io.ReadFull(c.stream, said[n:]); err != nil {
			return err
		}
		if !bytes.Equal(said, []byte(rpc.PeerPreamble)) {
			return fmt.Errorf("it is neither HTTP/2 nor of a node: it begins with %q", said)
		}
		n = 0
	}
	if !c.s.conns.settle(c, peer && c.mayBePeer()) {
		return errRefused
	}
	c.early = said[:n]
	return nil
}

func (s *Server) refused(c net.Conn) {
	s.metrics.refused.Inc()
	if skipped, ok := s.logConns.Allow(); ok {
		s.cfg.Logger.Warn("refused a connection: there are too many", "limit", s.cfg.Limits.Connections,
			"limit_of_nodes", s.cfg.Limits.PeerConnections, "peer", c.RemoteAddr().String(), "refused_since", skipped)
	}
}
