package reindex

import (
	"context"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// Shortened returns a store in which the objects of some chains cannot be read from a number on. A seal in an overlay
// fences no writer, so the sealer of an open chain might otherwise never catch up with it.
func Shortened(store segment.Store, ends map[fragment.Epoch]uint64) segment.Store {
	return shortChains{store, ends}
}

type shortChains struct {
	segment.Store
	ends map[fragment.Epoch]uint64
}

func (s shortChains) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if e, n, err := fragment.ParseChainKey(key); err == nil && s.ends[e] != 0 && n >= s.ends[e] {
		return nil, 0, fmt.Errorf("read %s: %w", key, fs.ErrNotExist)
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}
