package segment

import (
	"context"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// ScanObjects is ScanRange for the fragments and packs that a compacted index lists.
func ScanObjects(ctx context.Context, store Store, c Chain, ids []fragment.ObjectID, o ScanOptions) iter.Seq2[*Scanned, error] {
	return inOrder(ctx, o.ahead(), Listing{Runs: []Run{{0, uint64(len(ids))}}}.all(), func(ctx context.Context, i uint64) (*Scanned, error) {
		return loader{store: store, chain: c, opts: o, job: ids[i].Job}.load(ctx, ids[i].N)
	})
}

// ScanRows reads the slices that the rows of an attachment refer to, in order, and caches nothing. Errors are those of
// Reader.Slice, and end the scan.
func ScanRows(ctx context.Context, store Store, e fragment.Epoch, k Stay, rows []fragment.Row) iter.Seq2[Slice, error] {
	return func(yield func(Slice, error) bool) {
		r := NewReader(store, NewCache(0), nil)
		defer r.Close()
		inOrder(ctx, ScanOptions{Only: k}.ahead(), Listing{Runs: []Run{{0, uint64(len(rows))}}}.all(), func(ctx context.Context, i uint64) (Slice, error) {
			return r.Slice(ctx, e, k, rows[i])
		})(yield)
	}
}
