package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// The types of the calls that manage tokens. These calls need the permission admin.
type (
	// TokenConfig says what a new token may do.
	//
	// Its definition:
	//
	//	type TokenConfig struct {
	//		// Allow has 1 to 64 grants, such as "read,append:orders/*", "create:jobs", "admin" or
	//		// "metrics". Everything else is denied.
	//		Allow []string
	//		// Lifetime is how long the token is valid. 0 means for ever.
	//		Lifetime time.Duration
	//		// ClientCertificate gives the permissions to client certificates whose common name is
	//		// the token's name. Such a token has no secret.
	//		ClientCertificate bool
	//		// Certificate gives the permissions to client certificates that have exactly this common
	//		// name, DNS name or URI. Such a token has no secret. It needs feature level 6.
	//		Certificate string
	//		// User and Password give the permissions to Kafka clients that log in with them, by SCRAM or
	//		// PLAIN. Such a token has no secret. They need feature level 6.
	//		User, Password string
	//		// Claim gives the permissions to OIDC tokens that have this claim, such as "groups=Order Team"
	//		// or "realm_access.roles=billing". Such a token has no secret. It needs feature level 6.
	//		Claim string
	//		// AppendBytesPerSec limits the stored bytes that each node takes from the token. Appends
	//		// over it wait. 0 means no limit.
	//		AppendBytesPerSec uint64
	//		// LogsMax limits how many of the logs that tokens of this name have created may exist at a
	//		// time. 0 means no limit.
	//		LogsMax uint64
	//	}
	TokenConfig = api.TokenConfig
	// Token describes a token. It has neither the secret nor its hash. [TokenConfig] explains the
	// fields that both have.
	//
	// Its definition:
	//
	//	type Token struct {
	//		Name              string
	//		Allow             []string
	//		ClientCertificate bool
	//		State             TokenState
	//		Created           time.Time
	//		Expires           time.Time // zero: never
	//		AppendBytesPerSec uint64
	//		LogsMax           uint64
	//		Logs              uint64 // how many logs count against LogsMax
	//		Certificate       string // if it is set, so is ClientCertificate
	//		User              string
	//		Claim             string
	//		Version           uint64 // grows with each change; 0 from a server that cannot change tokens
	//	}
	Token = api.Token
	// TokenState says whether a token is valid: [TokenActive], [TokenExpired], [TokenSuspended] or [TokenRevoked].
	//
	// Its definition:
	//
	//	type TokenState string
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
// certificate, for a claim, and for a user, of whose password only a salted verifier is sent.
// Errors: ErrExists, ErrInvalid, *LimitError, *LevelError. After ErrUncertain,
// revoke the name and try again.
func (c *Client) CreateToken(ctx context.Context, name string, config TokenConfig) (Token, string, error) {
	if config.Certificate != "" || config.User != "" || config.Password != "" || config.Claim != "" {
		t, err := c.createLogin(ctx, name, config)
		return t, "", err
	}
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
