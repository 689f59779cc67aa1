package adopt

import (
	"cmp"
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// keyError is why a key cannot be had. It says nothing of the entries, and must not stop a recovery.
type keyError struct{ error }

func (e *keyError) Unwrap() error { return e.error }

// decrypt returns a batch as its producer made it. Errors: *keyError, fragment.ErrAuthentication, that of ctx.
func (s *sealedLogs) decrypt(ctx context.Context, b fragment.Batch, storedBy fragment.LogID) (fragment.Batch, error) {
	if !b.Encrypted() {
		return b, nil
	}
	key, err := cmp.Or(s.adoption.in.Keys, keys.None).Key(ctx, keys.ID(b.KeyID()))
	if err == nil {
		b, err = visibility.Decrypt(new(fragment.Decrypter), nil, b, storedBy, key)
	}
	if err == nil || errors.Is(err, fragment.ErrAuthentication) {
		return b, err
	}
	return b, cmp.Or(ctx.Err(), error(&keyError{err}))
}
