package sandbox

import (
	"context"
	"errors"
	"io/fs"
	"iter"

	"github.com/wpd-io/wpd/blobstore"
)

// overlay is a store that reads from both of its stores and writes only to the one above. It
// owns neither.
type overlay struct{ below, above blobstore.Raw }

func (o overlay) Create(ctx context.Context, key string, parts [][]byte) error {
	switch _, _, err := o.below.ReadRange(ctx, key, 0, 1); {
	case err == nil:
		return fs.ErrExist
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return o.above.Create(ctx, key, parts)
}

func (o overlay) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := o.above.ReadRange(ctx, key, offset, length)
	if errors.Is(err, fs.ErrNotExist) {
		return o.below.ReadRange(ctx, key, offset, length)
	}
	return data, size, err
}

// List yields only the objects below, so that a survey reports the real bucket. A node that
// starts lists only to find what others have written.
func (o overlay) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return o.below.List(ctx, prefix, after)
}

// Delete leaves an object of the store below where it is.
func (o overlay) Delete(ctx context.Context, key string) error { return o.above.Delete(ctx, key) }

func (overlay) Close() error { return nil }
