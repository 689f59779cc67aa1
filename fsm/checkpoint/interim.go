package checkpoint

import (
	"context"
	"iter"
	"strings"
)

// InterimPrefix comes before the keys of interim checkpoints. These bring an urgent change to
// the bucket between two cycles, and only a recovery starts from them. They are never the
// collection point, so the staleness check ignores them. If it counted them, frequent changes
// would make a backup or an offline read start over for ever.
const InterimPrefix = "interim/"

// Interim returns a view of the bucket in which Write, Read, List and Newest work on the
// interim checkpoints.
func Interim(store Store) Store { return interimStore{InterimReader(store), store} }

// InterimAfter is Interim for List and Newest, without the checkpoints up to id. Collection may delete those at any
// time, and a late create may bring back a manifest without its parts. So their damage means nothing.
func InterimAfter(store Store, id ID) Store { return newerStore{Interim(store), id} }

type newerStore struct {
	Store
	than ID
}

func (s newerStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return s.Store.List(ctx, prefix, max(after, s.than.Key()))
}

// InterimReader is Interim for Read alone.
func InterimReader(store Reader) Reader { return interimReader{store} }

type interimReader struct{ bucket Reader }

func (r interimReader) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return r.bucket.ReadRange(ctx, InterimPrefix+key, offset, length)
}

type interimStore struct {
	Reader
	bucket Store
}

func (s interimStore) Create(ctx context.Context, key string, parts ...[]byte) error {
	return s.bucket.Create(ctx, InterimPrefix+key, parts...)
}

func (s interimStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	if after != "" {
		after = InterimPrefix + after
	}
	return func(yield func(string, error) bool) {
		for key, err := range s.bucket.List(ctx, InterimPrefix+prefix, after) {
			if !yield(strings.TrimPrefix(key, InterimPrefix), err) {
				return
			}
		}
	}
}
