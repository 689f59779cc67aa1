package indexstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
)

// Creator is the part of a store that CreateOrReplace needs.
type Creator interface {
	Create(ctx context.Context, key string, parts ...[]byte) error
}

type deleter interface {
	Delete(ctx context.Context, key string) error
}

// CreateOrReplace creates an index or a part whose key has the checksum of its bytes. Other bytes under that key are
// damaged, and would block every later create, so it replaces them. If it is interrupted, the object may be missing.
// Errors: those of Create; fs.ErrExist if the store cannot delete.
func CreateOrReplace(ctx context.Context, store Creator, key string, parts ...[]byte) error {
	err := store.Create(ctx, key, parts...)
	d, canDelete := store.(deleter)
	if !errors.Is(err, fs.ErrExist) || !canDelete {
		return err
	}
	if err := d.Delete(ctx, key); err != nil {
		return fmt.Errorf("delete the damaged object: %w", err)
	}
	return store.Create(ctx, key, parts...)
}
