package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/oidc"
)

func (c *Config) oidcConfig() (_ oidc.Config, on bool) {
	a := c.Auth
	config := oidc.Config{
		Issuer: a.OIDCIssuer, Audience: a.OIDCAudience, AudienceClaim: a.OIDCAudienceClaim, TokenType: a.OIDCTokenType,
		Keys: a.OIDCKeys, CAFile: a.OIDCCAFile, Logger: c.Logger,
	}
	return config, a.OIDCIssuer+a.OIDCAudience+a.OIDCAudienceClaim+a.OIDCTokenType+a.OIDCKeys+a.OIDCCAFile != ""
}

func (c *Config) validateOIDC() error {
	config, on := c.oidcConfig()
	if !on {
		return nil
	}
	if err := config.Check(); err != nil {
		return err
	}
	if !c.TLS.on() && c.Auth.RootTokenFile == "" {
		return errors.New("oidc_issuer needs TLS or, for a single node on the loopback, root_token_file: without them the node checks no token")
	}
	return nil
}

// openIssuer returns nil if the node accepts no OIDC tokens.
func (n *Node) openIssuer() (auth.Issuer, error) {
	config, on := n.cfg.oidcConfig()
	if !on {
		return nil, nil
	}
	verifier, err := oidc.New(config)
	if err != nil {
		return nil, err
	}
	n.closers = append(n.closers, func(context.Context) error {
		verifier.Close()
		return nil
	})
	return verifier, n.register(verifier.Metrics()...)
}
