package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	plain       = "PLAIN"
	oauthBearer = "OAUTHBEARER"
)

// mechanisms has SCRAM only if the node checks credentials: in SCRAM, the server too must know the password.
func (s *Server) mechanisms() []string {
	if s.cfg.Auth.ChecksCredentials() {
		return []string{plain, oauthBearer, scramSHA256, scramSHA512}
	}
	return []string{plain, oauthBearer}
}

// loginAction is the rule of a connection, as opposed to its requests.
const loginAction = "kafka/Connect"

// As in Kafka (KIP-368), expiry refuses only new requests, and the client may still log in again.
const (
	requestGrace = transferTimeout // for a request that began in time
	loginGrace   = 2 * idleTimeout // for a connection that is never idle
	// lifetimeMax is far below the lifetime at which the clients' nanoseconds overflow.
	lifetimeMax = 365 * 24 * time.Hour
)

// begin applies an API's rule to the connection's credentials.
func (c *conn) begin(e *endpoint) (*auth.Call, error) {
	if auth.IsOpen(e.action) {
		return nil, nil
	}
	// No response can say this, and the client tries another node after the connection is closed.
	if err := c.server.cfg.Topics.Ready(); err != nil {
		c.server.warn("cannot serve Kafka clients", "listener", c.listener.name, "peer", c.peer, "err", err)
		return nil, err
	}
	if !c.known.Load() {
		if err := c.login(c.waiting); err != nil {
			return nil, err
		}
	}
	call, err := c.server.cfg.Auth.Begin(c.waiting, e.action, c.cred)
	if err != nil {
		call.End(err)
	}
	call.SetGrace(requestGrace)
	return call, err
}

// login checks the connection's credentials, and has the connection drain when they are revoked.
func (c *conn) login(ctx context.Context) error {
	c.cred.Certificate, _ = certs.PeerOf(certs.StateOf(c.socket))
	c.cred.CertificateFault = certs.FaultOf(c.socket)
	call, err := c.server.cfg.Auth.Begin(ctx, loginAction, c.cred)
	call.End(err)
	if err != nil {
		return err
	}
	c.unwatch()
	call.SetGrace(loginGrace)
	c.unwatch = call.Watch(c.drain)
	c.expires = call.Expires()
	c.known.Store(true)
	return nil
}

func saslHandshake(_ context.Context, r *request, req *kmsg.SASLHandshakeRequest) (*kmsg.SASLHandshakeResponse, error) {
	resp := kmsg.NewPtrSASLHandshakeResponse()
	resp.SupportedMechanisms = r.conn.server.mechanisms()
	if !slices.Contains(resp.SupportedMechanisms, req.Mechanism) {
		resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		return resp, nil
	}
	r.conn.mechanism, r.conn.bareToken = req.Mechanism, req.Version == 0
	r.conn.scram = nil
	return resp, nil
}

func saslAuthenticate(ctx context.Context, r *request, req *kmsg.SASLAuthenticateRequest) (*kmsg.SASLAuthenticateResponse, error) {
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if r.conn.mechanism == "" {
		err := malformed("SaslAuthenticate came without a SaslHandshake")
		resp.ErrorCode, resp.ErrorMessage = kerr.IllegalSaslState.Code, new(err.Error())
		return resp, lastWords{err}
	}
	answer, err := r.conn.saslStep(ctx, string(req.SASLAuthBytes))
	resp.SASLAuthBytes = []byte(answer)
	if errors.As(err, new(*auth.ThrottledError)) { // the password may be right, so the client must not give up
		resp.ErrorCode, resp.ErrorMessage = kerr.ThrottlingQuotaExceeded.Code, new(err.Error())
		return resp, lastWords{err}
	}
	if errors.Is(err, api.ErrNotAllowed) {
		resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new(err.Error())
		return resp, lastWords{err}
	}
	if at := r.conn.expires; !at.IsZero() && r.conn.mechanism == "" {
		resp.SessionLifetimeMillis = max(min(time.Until(at), lifetimeMax).Milliseconds(), 1) // 0 would mean for ever
	}
	// A client gives up after a refusal. If the node cannot tell, it only closes the connection.
	return resp, err
}

// readBareToken serves the SASL exchange that follows version 0 of the handshake.
func (c *conn) readBareToken(x *exchange, size int, deadline time.Time) error {
	if size < 0 || size > anonymousBytesMax {
		return malformed("a SASL message of %d bytes is over the limit of %d", size, anonymousBytesMax)
	}
	x.frame = c.server.memory.logins.HoldValue()
	defer x.frame.Release()
	if err := c.reserve(x, size); err != nil {
		return err
	}
	message := make([]byte, size)
	if err := c.fill(message, deadline); err != nil {
		return err
	}
	answer, err := c.saslStep(c.waiting, string(message))
	if err != nil {
		return err
	}
	return c.write(append(make([]byte, 4), answer...), false)
}

func (c *conn) authenticate(ctx context.Context, message string) error {
	token, err := tokenOf(c.mechanism, message)
	c.mechanism, c.bareToken = "", false
	if err != nil {
		c.server.cfg.Auth.Denied(loginAction, c.peer, err)
		return err
	}
	c.cred.Authorization, c.cred.Password = "Bearer "+token, nil
	return c.login(ctx)
}

// tokenOf reads the client's message of RFC 4616 or RFC 7628. The user's name does not count.
func tokenOf(mechanism, message string) (string, error) {
	if mechanism == plain {
		if parts := strings.SplitN(message, "\x00", 4); len(parts) == 3 && parts[2] != "" {
			return parts[2], nil
		}
		return "", fmt.Errorf("%w: the PLAIN message has no password; give a wpd token as the password", api.ErrUnauthenticated)
	}
	for pair := range strings.SplitSeq(message, "\x01") {
		if value, ok := strings.CutPrefix(pair, "auth="); ok {
			if scheme, token, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "Bearer") && token != "" {
				return token, nil
			}
		}
	}
	return "", fmt.Errorf("%w: the OAUTHBEARER message has no bearer; give a wpd token as the bearer", api.ErrUnauthenticated)
}
