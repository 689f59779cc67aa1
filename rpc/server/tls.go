package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

// TLS ends below conn, not in gRPC's credentials, so conn still inspects plain
// HTTP/2 frames. A connection has its slot before its handshake begins and keeps its
// deadline, so the limits on connections also bound handshakes in number and time.

// secure does the TLS handshake if the first bytes of a connection begin one, and
// reports whether they did.
//
// A client without TLS, or with a bad certificate, is not cut off here, because it
// could not tell that from a broken network and would try again. Its calls are
// refused with the cause, and its connection ends at the handshake's deadline.
func (c *conn) secure(first []byte) (bool, error) {
	cfg := &c.s.cfg
	switch {
	case cfg.TLS == nil:
		return false, nil
	case first[0] != certs.HandshakeByte:
		if !cfg.AllowPlain {
			c.deny(certs.ErrPlain)
		}
		return false, nil
	}
	config := cfg.TLS().Clone()
	if config.NextProtos = []string{"h2"}; config.ClientAuth == tls.VerifyClientCertIfGiven {
		config.ClientAuth = tls.RequestClientCert // verified below
	}
	t, err := certs.Accept(c.Conn, first, config)
	if err != nil {
		c.logDenied(err)
		return false, err
	}
	state, err := certs.Verified(t, config)
	if err != nil {
		c.deny(err)
	}
	c.stream, c.tls = t, &state
	return true, nil
}

func (c *conn) deny(cause error) {
	c.denied = fmt.Errorf("%w: %w", api.ErrUnauthenticated, cause)
	c.logDenied(cause)
}

func (c *conn) logDenied(cause error) {
	if skipped, ok := c.s.logTLS.Allow(); ok {
		c.s.cfg.Logger.Warn("refused a connection", "peer", c.RemoteAddr().String(), "err", cause, "refused_since", skipped)
	}
}

// mayBePeer reports whether the connection may use the slots and calls of nodes.
func (c *conn) mayBePeer() bool {
	if c.tls == nil {
		return c.denied == nil
	}
	p, _ := certs.PeerOf(c.tls)
	return p.Node
}

// connCredentials gives handlers the TLS state of their connection, as
// credentials.TLSInfo in peer.FromContext.
type connCredentials struct{}

func (connCredentials) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c, ok := nc.(*conn); ok && c.tls != nil {
		return c, credentials.TLSInfo{State: *c.tls, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
	}
	return insecure.NewCredentials().ServerHandshake(nc)
}

func (connCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.ErrUnsupported
}

func (connCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}
func (c connCredentials) Clone() credentials.TransportCredentials { return c }
func (connCredentials) OverrideServerName(string) error           { return nil }
