package offline

import (
	"cmp"
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/visibility"
)

// batchKeys decrypts batches.
type batchKeys struct {
	Store keys.Store // nil has no key
	// FromBatches says that the record of a log's key may be lost. A batch of a log without one then names its own.
	FromBatches bool
	// Explain converts an error of the store, or a missing version of a key. It may be nil.
	Explain func(log fragment.LogID, key fragment.KeyID, cause error) error
}

// Decrypt returns a batch as its producer made it. log and key are of the log that stored it.
// Errors: fragment.ErrAuthentication; any other is about the key, and says nothing of the batch.
func (k batchKeys) Decrypt(ctx context.Context, d *fragment.Decrypter, stored fragment.Batch, log fragment.LogID, id fragment.KeyID) (fragment.Batch, error) {
	if k.FromBatches {
		id = cmp.Or(id, stored.KeyID())
	}
	needsKey, err := visibility.NeedsKey(stored, id)
	if err != nil {
		return fragment.Batch{}, err
	}
	if !needsKey {
		return stored, nil
	}
	key, err := cmp.Or(k.Store, keys.None).Key(ctx, keys.ID(id))
	if err != nil {
		return fragment.Batch{}, k.explain(log, id, err)
	}
	plain, err := visibility.Decrypt(d, nil, stored, log, key)
	if errors.Is(err, keys.ErrMissing) {
		return fragment.Batch{}, k.explain(log, id, err)
	}
	return plain, err
}

func (k batchKeys) explain(log fragment.LogID, id fragment.KeyID, cause error) error {
	if k.Explain == nil {
		return cause
	}
	return k.Explain(log, id, cause)
}

// decrypt returns a part of a log with its batch decrypted, or as a loss if that is not authentic.
func (r *Reader) decrypt(ctx context.Context, d *fragment.Decrypter, log fragment.LogID, p LogPart) (_ LogPart, err error) {
	if p.Batch.Len() == 0 {
		return p, nil
	}
	p.Batch, err = r.keys.Decrypt(ctx, d, p.Batch, p.Extent.Log, p.Extent.Key)
	if errors.Is(err, fragment.ErrAuthentication) {
		return p.asLost(log, p.Object, err), nil
	}
	return p, err
}
