package client

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
)

// errRenewed replaces a refusal of credentials that the client may have renewed since. It is
// api.ErrUnavailable, so calls are made again, streams resume and a Writer resends.
var errRenewed = fmt.Errorf("%w: the credentials ended during the call, and were read again", api.ErrUnavailable)

// token returns the token for a call; empty: there is none.
func (p *pool) token() string {
	if p.tokenFile != nil {
		return p.tokenFile.Token()
	}
	if p.cfg.TokenFunc != nil {
		return p.cfg.TokenFunc()
	}
	return p.cfg.Token
}

// credentials are those that one call was made with.
type credentials struct {
	node  *node
	conn  *conn  // its handshake has presented the client's certificate, if there is one
	token string // empty: none
}

// credentials returns those for a call on a connection.
func (n *node) credentials(c *conn) credentials { return credentials{n, c, n.pool.token()} }

// renew returns errRenewed if err refuses the credentials and the next call may have other ones.
// Otherwise it returns err.
func (used credentials) renew(err error) error {
	if used.conn == nil || !errors.Is(err, api.ErrUnauthenticated) {
		return err
	}
	switch p := used.node.pool; {
	case p.tokenFile != nil:
		if p.tokenFile.Replaced(used.token) {
			return errRenewed
		}
	case p.cfg.TokenFunc != nil:
		if p.token() != used.token {
			return errRenewed
		}
	case p.cfg.Token == "" && p.cfg.TLS != nil && !p.cfg.Forwarded:
		if used.node.retire(used.conn) {
			return errRenewed
		}
	}
	return err
}

// retire stops using the node's connections after one of them was refused, because only a new
// handshake presents a renewed certificate. It reports false if the node has accepted none since
// the last time: the refusal is then one of the current certificate.
func (n *node) retire(refused *conn) bool {
	n.pool.mu.Lock()
	if !refused.retired && n.accepted {
		n.accepted, n.known, refused.retired = false, false, true
		for _, c := range n.conns {
			c.retired = true
		}
	}
	retired := refused.retired
	n.pool.mu.Unlock()
	n.closeRetired()
	return retired
}

// closeRetired closes the retired connections whose calls have ended.
func (n *node) closeRetired() {
	var idle []*conn
	n.pool.mu.Lock()
	n.conns = slices.DeleteFunc(n.conns, func(c *conn) bool {
		done := c.retired && c.calls == 0
		if done {
			idle = append(idle, c)
		}
		return done
	})
	n.pool.mu.Unlock()
	for _, c := range idle {
		_ = c.Close() // it fails only if it is already closed
	}
}
