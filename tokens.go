package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// The types of the calls that manage tokens. These calls need the permission admin.
type (
	// TokenConfig says what a new token may do.
	TokenConfig = api.TokenConfig
	// Token describes a token. It has neither the secret nor its hash. [TokenConfig] explains the
	// fields that both have.
	Token = api.Token
	// TokenState says whether a token is valid: [TokenActive], [TokenExpired], [TokenSuspended] or [TokenRevoked].
	TokenState = api.TokenState
)

// The states of a token. Only an active one is valid.
const (
	TokenActive    = api.TokenActive
	TokenExpired   = api.TokenExpired
	TokenSuspended = api.TokenSuspended
	TokenRevoked   = api.TokenRevoked
)

// CreateToken creates a token, and returns it with its secret. The secret is made in this
// process and only its hash is sent, so it cannot be shown again. It is empty for a client
// certificate. Errors: ErrExists, ErrInvalid, *LimitError, *LevelError. After ErrUncertain,
// revoke the name and try again.
func (c *Client) CreateToken(ctx context.Context, name string, config TokenConfig) (Token, string, error) {
	s, err := c.tokens()
	if err != nil {
		return Token{}, "", err
	}
	var text string
	var hash []byte
	if !config.ClientCertificate {
		text = secret.New()
		hash = []byte(secret.Hash(text))
	}
	t, err := s.CreateToken(ctx, name, hash, config)
	if err != nil {
		return Token{}, "", err
	}
	return t, text, nil
}

// Tokens returns all tokens by name, also the revoked.
func (c *Client) Tokens(ctx context.Context) (all []Token, err error) {
	s, err := c.tokens()
	if err != nil {
		return nil, err
	}
	for after := ""; ; after = all[len(all)-1].Name {
		page, err := s.ListTokens(ctx, after)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			return all, nil
		}
		all = append(all, page...)
	}
}

// RevokeToken ends a token for ever. Within 5 s no node accepts it, and its open streams have
// ended. Its name is free again. Errors: ErrNotFound, *LevelError.
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	s, err := c.tokens()
	if err != nil {
		return err
	}
	return s.RevokeToken(ctx, name)
}

// ResumeToken makes a token valid again that a restore or a recovery suspended. Errors:
// ErrNotFound, *LevelError; ErrInvalid if it is revoked.
func (c *Client) ResumeToken(ctx context.Context, name string) error {
	s, err := c.tokens()
	if err != nil {
		return err
	}
	return s.ResumeToken(ctx, name)
}

func (c *Client) tokens() (api.Tokens, error) {
	if c.tokenStore == nil {
		return nil, fmt.Errorf("%w: this service has no tokens", errors.ErrUnsupported)
	}
	return c.tokenStore, c.check()
}
