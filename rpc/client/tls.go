package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

// checkToken never quotes the token.
func (c *Config) checkToken() error {
	if c.Token != "" && c.TokenFile != "" {
		return fmt.Errorf("%w: both a token and a token file are given; want one", api.ErrInvalid)
	}
	if c.TokenFunc != nil && (c.Token != "" || c.TokenFile != "") {
		return fmt.Errorf("%w: a token function cannot be combined with a token or a token file", api.ErrInvalid)
	}
	if len(c.Token) > certs.TokenBytesMax || strings.ContainsFunc(c.Token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("%w: a token is at most %d printable ASCII characters, without spaces", api.ErrInvalid, certs.TokenBytesMax)
	}
	for _, addr := range c.Addrs {
		if err := c.protects(addr); err != nil {
			return fmt.Errorf("%w: address %q: %w", api.ErrInvalid, addr, err)
		}
	}
	return nil
}

// protects returns an error if a connection to addr would expose the token. Nodes
// name further addresses, so every dial checks it.
func (c *Config) protects(addr string) error {
	hasToken := c.Token != "" || c.TokenFile != "" || c.TokenFunc != nil
	if !hasToken || c.TLS != nil || certs.IsLoopback(addr) {
		return nil
	}
	return certs.ErrPlainToken
}

// dialSecured makes a connection with TLS, if that is configured.
func (c *Config) dialSecured(ctx context.Context, addr string) (net.Conn, error) {
	if err := c.protects(addr); err != nil {
		return nil, err
	}
	if c.TLS == nil {
		return c.Dialer(ctx, addr)
	}
	accepted := false
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := c.Dialer(ctx, addr)
		accepted = err == nil
		return conn, err
	}
	conn, err := certs.DialTLS(dial, c.TLS, "h2")(ctx, addr)
	if accepted && errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	return conn, err
}

// refusedHandshake returns why the node was not reached, if dialing it again would
// not help; otherwise err.
func (n *node) refusedHandshake(err error) error {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	if refused, ok := errors.AsType[*certs.RefusedError](n.failure); ok {
		return fmt.Errorf("%w: %s: %w", api.ErrNotAllowed, n.addr, refused)
	}
	return err
}

// forbidden decides what it means that a node will not talk to this client. One
// misconfigured node is unavailable, like one that is down. The error is final only
// if every node refuses.
func (p *pool) forbidden(ctx context.Context, err error) (final bool, _ error) {
	if _, _, all := p.reach(ctx); errors.Is(all, api.ErrNotAllowed) && !p.cfg.Forwarded {
		return true, all
	}
	return false, fmt.Errorf("%w: %v", api.ErrUnavailable, err)
}

// waitsForOthers reports whether a search's error should count as unavailable. That is so if one node's certificate is
// wrong and another node is down, for example for a restart. A client that was connected before waits for that node,
// but not for ever.
func (p *pool) waitsForOthers(e *homeSearch) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, refused := errors.AsType[*certs.RefusedError](e.err); !refused || !e.down || len(p.told) == 0 {
		p.refusedSince = time.Time{}
		return false
	}
	if p.refusedSince.IsZero() {
		p.refusedSince = time.Now()
	}
	return time.Since(p.refusedSince) < moveWait
}
