package blobstore

import (
	"context"
	"crypto/rand"
	"errors"
)

// KeepsDeleted says in which way the store keeps the content of deleted objects, for example
// "versioning is enabled", or returns "" if it does not. It knows S3, GCS and Azure, and fails with
// errors.ErrUnsupported for others. It sees neither replicas nor the snapshots of a disk.
func (b *Bucket) KeepsDeleted(ctx context.Context) (how string, _ error) {
	raw, prefix := b.raw, ""
	if p, ok := raw.(prefixed); ok {
		raw, prefix = p.Raw, p.prefix
	}
	switch s := raw.(type) {
	case TellsVersioning:
		return s.Versioning(ctx)
	case ListsDeleted:
		key := "scratch/versions-" + rand.Text()
		if err := errors.Join(b.Create(ctx, key, []byte{'\n'}), b.Delete(ctx, key)); err != nil {
			return "", err
		}
		return s.KeptDeleted(ctx, prefix+key)
	}
	return "", errors.ErrUnsupported
}

// TellsVersioning is a store that can be asked for its settings: S3 and GCS.
type TellsVersioning interface {
	Versioning(ctx context.Context) (how string, _ error)
}

// ListsDeleted is a store that only shows what is left of an object that was deleted. Azure's data plane does not
// tell whether an account has versioning.
type ListsDeleted interface {
	KeptDeleted(ctx context.Context, deleted string) (how string, _ error)
}
