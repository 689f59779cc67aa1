package offline

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/encryption"
)

// keys returns what decrypts the bucket's batches.
func (b *Bucket) keys() batchKeys {
	return batchKeys{Store: b.opts.Keys, FromBatches: true, Explain: b.keyError}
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
