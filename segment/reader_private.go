package segment

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/fragment"
)

// ReadPrivate is ReadSlices for one slice, whose bytes it leaves to the caller alone: it neither caches them nor shares
// the request. It returns false if the result is shared after all, because there is a disk cache or the slice is damaged.
func (r *Reader) ReadPrivate(ctx context.Context, e fragment.Epoch, x *SliceRead) (private bool) {
	if r.disk == nil {
		key := x.Row.Object().Key(e)
		v, err := r.once(ctx, fmt.Sprintf("%s for %p", key, x), func(ctx context.Context) (any, error) {
			a := &fragment.Arrival{}
			b, err := readSlice(storecall.WithReadOnce(ctx), r.store, key, x.Row, a)
			if err != nil {
				return nil, err
			}
			batches, err := a.ReadRow(x.Stay.Log, x.Stay.Attachment, e, x.Row, b)
			if err != nil {
				return nil, nil // ReadSlices reads it again, and salvages what it can
			}
			return Slice{Batches: batches}, nil
		})
		if v != nil || err != nil {
			x.Slice, x.Err = r.result(v, err, key, x.Stay, x.Row)
			return true
		}
	}
	r.ReadSlices(ctx, e, []*SliceRead{x})
	return false
}
