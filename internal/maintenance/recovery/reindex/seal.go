package reindex

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// seal ends the chain. If the last cut has no states to start from, the seal's index is left to be rebuilt, and the
// result has no content.
func (r *rebuild) seal(ctx context.Context) (segment.Sealed, error) {
	from := uint64(1)
	if n := len(r.Cuts); n > 0 {
		from = r.Cuts[n-1].To
	}
	sealed, err := segment.Seal(ctx, replacingIndexes{r.store}, r.SealRequest)
	if errors.Is(err, indexstore.ErrEndLost) {
		o := indexstore.Encode(r.Chain.Cluster, r.Chain.Epoch, &fragment.Index{From: 1, To: from})
		q := r.SealRequest
		q.Cuts = []fragment.Cut{{From: 1, To: from, Index: refOf(emptyIndexKey, o.Parts...)}}
		sealed, err = segment.Seal(ctx, withoutIndexes{r.store, slices.Concat(o.Parts...)}, q)
		sealed.Index = r.noIndex(from, sealed.At)
		sealed.Content = nil
	}
	r.result.Seal = fragment.Cut{From: from, To: sealed.At, Index: sealed.Index}
	return sealed, err
}

// replacingIndexes is a store in which a damaged index gives way to a new one with its key.
type replacingIndexes struct{ Store }

func (s replacingIndexes) Create(ctx context.Context, key string, parts ...[]byte) error {
	err := s.Store.Create(ctx, key, parts...)
	if errors.Is(err, fs.ErrExist) && !isChainKey(key) {
		return put(ctx, s.Store, key, parts...)
	}
	return err
}

const emptyIndexKey = "empty index"

// withoutIndexes is a store that has an empty index, which is only read whole, and drops every new index.
type withoutIndexes struct {
	segment.Store
	empty []byte
}

func (s withoutIndexes) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if key == emptyIndexKey {
		return s.empty, int64(len(s.empty)), nil
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}

func (s withoutIndexes) Create(ctx context.Context, key string, parts ...[]byte) error {
	if !isChainKey(key) {
		return nil
	}
	return s.Store.Create(ctx, key, parts...)
}

func isChainKey(key string) bool { return strings.HasPrefix(key, fragment.ChainsPrefix()) }
