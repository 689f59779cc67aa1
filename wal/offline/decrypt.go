package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/internal/encryption"
)

// decrypt returns a batch of a log as its producer made it. key is the log's, as far as that is known.
// Errors: fragment.ErrAuthentication; any other is about the key, and says nothing of the batch.
func (b *Bucket) decrypt(ctx context.Context, d *fragment.Decrypter, stored fragment.Batch, log fragment.LogID, key fragment.KeyID) (fragment.Batch, error) {
	key = cmp.Or(key, stored.KeyID())
	needsKey, err := visibility.NeedsKey(stored, key)
	if err != nil {
		return fragment.Batch{}, err
	}
	if !needsKey {
		return stored, nil
	}
	k, err := cmp.Or(b.opts.Keys, keys.None).Key(ctx, keys.ID(key))
	if err != nil {
		return fragment.Batch{}, b.keyError(log, key, err)
	}
	plain, err := visibility.Decrypt(d, nil, stored, log, k)
	if errors.Is(err, keys.ErrMissing) {
		return fragment.Batch{}, b.keyError(log, key, err)
	}
	return plain, err
}

func (b *Bucket) keyError(log fragment.LogID, key fragment.KeyID, cause error) error {
	return &keyError{encryption.Error(b.nameOf(log), cause), key, cause}
}

// keyError is an error of wal/api about a key, which remembers the key store's own.
type keyError struct {
	error
	key   fragment.KeyID
	cause error
}

func (e *keyError) Unwrap() error { return e.error }

// keyOf returns the key of a log; zero if it has none, or the log is not known.
func (b *Bucket) keyOf(id fragment.LogID) fragment.KeyID {
	if l := b.logByID(id); l != nil {
		return l.Key
	}
	return fragment.KeyID{}
}

// nameOf names a log in an error. The source of a fork may be known only by its id.
func (b *Bucket) nameOf(id fragment.LogID) string {
	if l := b.logByID(id); l != nil && l.Name != "" {
		return l.Name
	}
	return fmt.Sprintf("@%d", id)
}

func (b *Bucket) logByID(id fragment.LogID) *Log {
	i, found := slices.BinarySearchFunc(b.logs, id, func(l *Log, id fragment.LogID) int { return cmp.Compare(l.ID, id) })
	if !found {
		return nil
	}
	return b.logs[i]
}
