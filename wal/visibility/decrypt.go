package visibility

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// NeedsKey reports whether a stored batch must be decrypted. key is that of the log that stored it, or zero.
// Errors: fragment.ErrAuthentication if the batch names another key, or none. Its entries are then lost.
func NeedsKey(stored fragment.Batch, key fragment.KeyID) (bool, error) {
	if stored.KeyID() != key {
		return false, fmt.Errorf("%w: it is not encrypted with the key of its log", fragment.ErrAuthentication)
	}
	return !key.IsZero(), nil
}

// Decrypt returns a stored batch as its producer made it. storedBy and key are of the log that stored it, which for a
// shared extent is not the fork. The result uses buf if that has room.
// Errors: fragment.ErrAuthentication, and the entries are lost; keys.ErrMissing if the key lacks the batch's version,
// which says nothing of the batch.
func Decrypt(d *fragment.Decrypter, buf []byte, stored fragment.Batch, storedBy fragment.LogID, key *keys.Key) (fragment.Batch, error) {
	secret, err := key.SecretOf(stored.KeyVersion())
	if err != nil {
		return fragment.Batch{}, err
	}
	return d.Decrypt(buf, stored, storedBy, secret)
}
