package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/security/auth"
)

// AuthConfig configures tokens and the audit log. With TLS or a root token, every call at a
// listener needs a token or a mapped client certificate. Calls through [Node.Client] need none,
// and are not audited.
type AuthConfig struct {
	// RootTokenFile is a file of tokens that have all permissions, one per line; # begins a comment.
	// It is read again when it changes. Without TLS, it may be used only by a single node on the
	// loopback interface.
	RootTokenFile string
	// AuditLog is a file that gets a line of JSON for each administrative and each denied call.
	AuditLog string
	// OIDCIssuer makes the node accept the JWTs whose iss claim is exactly this URL, and whose aud claim
	// contains OIDCAudience. Such a JWT has the grants of the stored tokens that match its claims. The
	// issuer need not be reachable when the node opens.
	OIDCIssuer, OIDCAudience string
	// OIDCKeys is the URL or the file of the issuer's public keys, as a JWK set. If it is empty,
	// the issuer's discovery document gives the URL.
	OIDCKeys string
	// OIDCCAFile holds the CA certificates that verify the issuer's HTTPS certificate. If it is empty, the
	// system's root CAs are used.
	OIDCCAFile string
	// OIDCAudienceClaim is the claim that must contain OIDCAudience: aud, client_id or azp. The default is aud.
	OIDCAudienceClaim string
	// OIDCTokenType is the typ that a JWT must have, in its header or as a claim. If it is empty, only ID tokens
	// are refused. "any" accepts them too.
	OIDCTokenType string
}

func (c *Config) validateAuth() error {
	if c.Auth.RootTokenFile != "" && !c.TLS.on() && (c.Insecure || c.Cluster.on()) {
		return errors.New("a root token needs TLS, except for a single node on the loopback: tokens would cross the network in plain text, and nodes could not be told from clients")
	}
	return c.validateOIDC()
}

// Reload reads the certificates, the gossip keys and the root tokens again, and reopens an audit
// log that was moved. The node also does that automatically within two seconds, but Reload returns
// the result. If a file cannot be used, the previous credentials stay in effect.
func (n *Node) Reload() error {
	errs := n.credentials.reload()
	if n.auth != nil {
		errs = append(errs, n.auth.Reload())
	}
	return errors.Join(errs...)
}

func (n *Node) openAuth() (err error) {
	c := &n.cfg
	config := auth.Config{RootTokenFile: c.Auth.RootTokenFile, AuditLog: c.Auth.AuditLog, Logger: c.Logger}
	if c.Stateless {
		config.ConfirmEvery = tokenCheckEvery
	}
	switch {
	case c.TLS.transitional():
		config.Mode = auth.Optional
		c.Logger.Warn("calls without a token may do everything until the TLS mode is require", "tls_mode", c.TLS.Mode)
	case c.Auth.RootTokenFile != "":
	case c.TLS.on():
		c.Logger.Warn("there is no root token: only stored tokens and nodes' certificates are accepted; --root-token-file gives one")
	case c.Auth.AuditLog != "":
		config.Mode = auth.Off
	default:
		return nil
	}
	if config.Issuer, err = n.openIssuer(); err != nil {
		return err
	}
	if n.auth, err = auth.New(config); err != nil {
		return err
	}
	n.closers = append(n.closers, func(context.Context) error { return n.auth.Close() })
	return nil
}
