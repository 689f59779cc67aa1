package adopt

import (
	"cmp"
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/visibility"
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

// reportMissingKeys tells of the logs that are kept, and may be bases, but could not be decrypted.
func (a *adoption) reportMissingKeys(all []*remains) {
	var unread []*remains
	for _, r := range all {
		l, ok := a.state.Log(r.log.ID)
		if ok && r.keyErr != nil && (!fsm.IsBase(l.Name) || a.state.InUse(l.ID)) {
			unread = append(unread, r)
		}
	}
	if len(unread) == 0 {
		return
	}
	a.report.conflict("encrypted logs that may hold the cleaned part of another log: %d, such as id %d. Only a recovery with their keys can decode such a part, "+
		"and only the first one can give it back to its log. This one lacks them: %v", len(unread), unread[0].log.ID, unread[0].keyErr)
}
