package wpd

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// The types of the calls that manage tokens. These calls need the admin permission.
type (
	// TokenConfig says what a new token may do.
	//
	// Its definition:
	//
	//	type TokenConfig struct {
	//		// Allow has 1 to 64 grants, such as "read,append:orders/*", "create:jobs", "admin" or
	//		// "metrics". Everything else is denied.
	//		Allow []string
	//		// Lifetime is how long the token is valid. 0 means that it never expires.
	//		Lifetime time.Duration
	//		// ClientCertificate gives the permissions to client certificates whose common name is
	//		// the token's name. Such a token has no secret.
	//		ClientCertificate bool
	//		// Certificate gives the permissions to client certificates that have exactly this common
	//		// name, DNS name or URI. Such a token has no secret.
	//		Certificate string
	//		// User and Password give the permissions to Kafka clients that log in with them, by SCRAM or
	//		// PLAIN. Such a token has no secret.
	//		User, Password string
	//		// Claim gives the permissions to OIDC tokens that have this claim, such as "groups=Order Team"
	//		// or "realm_access.roles=billing". Such a token has no secret.
	//		Claim string
	//		// AppendBytesPerSec limits the stored bytes that each node accepts from the token. Appends over
	//		// the limit wait. 0 means no limit.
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

// CreateToken creates a token, and returns it with its secret. The secret is generated in this
// process and only its hash and the public key of its links are sent, so it cannot be shown again.
// The secret is empty if the token is for a client certificate, a claim or a user. For a user,
// only a salted verifier of the password is sent. Errors: ErrExists, ErrInvalid, *LimitError,
// *LevelError. After ErrUncertain, revoke the name and try again.
func (c *Client) CreateToken(ctx context.Context, name string, config TokenConfig) (Token, string, error) {
	if config.Certificate != "" || config.User != "" || config.Password != "" || config.Claim != "" {
		t, err := c.createLogin(ctx, name, config)
		return t, "", err
	}
	if err := c.check(); err != nil {
		return Token{}, "", err
	}
	var text string
	var hash, linkKey []byte
	if !config.ClientCertificate {
		text = secret.New()
		hash = []byte(secret.Hash(text))
		key, err := secret.NewLinkKey(text)
		if err != nil {
			return Token{}, "", err
		}
		linkKey = key.Public()
	}
	t, err := c.service.CreateToken(ctx, name, hash, linkKey, config)
	if err != nil {
		return Token{}, "", err
	}
	return t, text, nil
}

// Tokens returns all tokens, including revoked ones, sorted by name.
func (c *Client) Tokens(ctx context.Context) (all []Token, err error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	for after := ""; ; after = all[len(all)-1].Name {
		page, err := c.service.ListTokens(ctx, after)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			return all, nil
		}
		all = append(all, page...)
	}
}

// RevokeToken permanently revokes a token. Within 5 s no node accepts it, and its open streams have
// ended. Its name can be reused. Errors: ErrNotFound.
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.service.RevokeToken(ctx, name)
}

// ResumeToken reactivates a token that was suspended by a restore or a recovery. Errors:
// ErrNotFound; ErrInvalid if it is revoked.
func (c *Client) ResumeToken(ctx context.Context, name string) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.service.ResumeToken(ctx, name)
}

// TokenChange says what [Client.SetToken] changes. A field that is nil or empty changes nothing.
//
// Its definition:
//
//	type TokenChange struct {
//		// Add adds grants, and Remove removes permissions from the grants with exactly that name or
//		// prefix. Both apply to the token as it is then, so they keep concurrent changes.
//		Add, Remove []string
//		// Allow replaces all grants. It needs IfVersion, and cannot be combined with Add or Remove.
//		Allow []string
//		// IfVersion refuses the change with a *StaleError unless it is the token's Version.
//		IfVersion uint64
//		// Lifetime is how long the token is valid from now on. 0 means that it never expires.
//		Lifetime *time.Duration
//		// AppendBytesPerSec and LogsMax are the quotas of TokenConfig. 0 means no limit.
//		AppendBytesPerSec, LogsMax *uint64
//		// Password replaces the password of a token with a user. Connections that logged in with
//		// the old one end.
//		Password string
//	}
type TokenChange = api.TokenChange

// SetToken changes a token's grants, expiry, quotas or password, and returns the result. Its secret
// does not change. Within 5 s the change applies at all nodes, and open calls that have lost their
// permission have ended. Errors: ErrNotFound, ErrInvalid, *StaleError, *LimitError, *LevelError.
// After ErrUncertain, [Client.Tokens] shows whether the change was made.
func (c *Client) SetToken(ctx context.Context, name string, change TokenChange) (Token, error) {
	if err := c.check(); err != nil {
		return Token{}, err
	}
	var verifier []byte
	var err error
	if change.Password != "" {
		if verifier, err = verifierOf(change.Password); err != nil {
			return Token{}, err
		}
		change.Password = ""
	}
	return c.service.SetToken(ctx, name, verifier, change)
}

// createLogin is CreateToken for a certificate's subject, a claim or a user.
func (c *Client) createLogin(ctx context.Context, name string, config TokenConfig) (Token, error) {
	if err := c.check(); err != nil {
		return Token{}, err
	}
	var verifier []byte
	var err error
	if config.User != "" || config.Password != "" {
		if verifier, err = verifierOf(config.Password); err != nil {
			return Token{}, err
		}
		config.Password = ""
	}
	return c.service.CreateLogin(ctx, name, verifier, config)
}

func verifierOf(password string) ([]byte, error) {
	v, err := secret.NewVerifier(password)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return []byte(v), nil
}
