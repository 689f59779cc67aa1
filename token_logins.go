package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// TokenChange says what [Client.SetToken] changes. A field that is nil or empty changes nothing.
//
// Its definition:
//
//	type TokenChange struct {
//		// Add gives further grants, and Remove takes permissions from the grants with exactly that
//		// name or prefix. Both apply to the token as it is then, so they keep concurrent changes.
//		Add, Remove []string
//		// Allow replaces all grants. It needs IfVersion, and excludes Add and Remove.
//		Allow []string
//		// IfVersion refuses the change with a *StaleError unless it is the token's Version.
//		IfVersion uint64
//		// Lifetime is how long the token is valid from now on. 0 means for ever.
//		Lifetime *time.Duration
//		// AppendBytesPerSec and LogsMax are the quotas of TokenConfig. 0 means no limit.
//		AppendBytesPerSec, LogsMax *uint64
//		// Password replaces the password of a token with a user. Connections that logged in with
//		// the old one end.
//		Password string
//	}
type TokenChange = api.TokenChange

// SetToken changes a token's grants, expiry, quotas or password, and returns the result. Its secret
// stays. Within 5 s the change applies at all nodes, and open calls that have lost their permission
// have ended. Errors: ErrNotFound, ErrInvalid, *StaleError, *LimitError, *LevelError. After
// ErrUncertain, [Client.Tokens] shows whether the change was made.
func (c *Client) SetToken(ctx context.Context, name string, change TokenChange) (Token, error) {
	s, err := c.logins()
	if err != nil {
		return Token{}, err
	}
	var verifier []byte
	if change.Password != "" {
		if verifier, err = verifierOf(change.Password); err != nil {
			return Token{}, err
		}
		change.Password = ""
	}
	return s.SetToken(ctx, name, verifier, change)
}

// createLogin is CreateToken for a certificate's subject, a claim or a user.
func (c *Client) createLogin(ctx context.Context, name string, config TokenConfig) (Token, error) {
	s, err := c.logins()
	if err != nil {
		return Token{}, err
	}
	var verifier []byte
	if config.User != "" || config.Password != "" {
		if verifier, err = verifierOf(config.Password); err != nil {
			return Token{}, err
		}
		config.Password = ""
	}
	return s.CreateLogin(ctx, name, verifier, config)
}

func verifierOf(password string) ([]byte, error) {
	v, err := secret.NewVerifier(password)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return []byte(v), nil
}

func (c *Client) logins() (api.Logins, error) {
	s, ok := c.tokenStore.(api.Logins)
	if !ok {
		return nil, fmt.Errorf("%w: this service cannot change tokens, and has none for subjects or users", errors.ErrUnsupported)
	}
	return s, c.check()
}
