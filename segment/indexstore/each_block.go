package indexstore

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// EachRowBlock calls f with each row block in order, or with the whole index if it has no parts. Unlike ReadRows, it
// holds only one part and one decoded block at a time. Errors: those of Open.
func (x Index) EachRowBlock(ctx context.Context, store checked.Store, f func(*fragment.Index)) error {
	if x.Root == nil {
		f(x.Whole)
		return nil
	}
	return x.Root.eachBlock(ctx, store, x.Root.Rows, f)
}

// EachStateBlock is EachRowBlock for the state blocks.
func (x Index) EachStateBlock(ctx context.Context, store checked.Store, f func(*fragment.Index)) error {
	if x.Root == nil {
		f(x.Whole)
		return nil
	}
	return x.Root.eachBlock(ctx, store, x.Root.States, f)
}

func (r *Root) eachBlock(ctx context.Context, store checked.Store, parts []Part, f func(*fragment.Index)) error {
	for _, p := range parts {
		key := p.ID.Keys(r.Epoch)[0]
		data, err := ReadPart(ctx, store, r.Epoch, p.ID)
		if err != nil {
			return err
		}
		if len(data) != p.Size() {
			return &fragment.CorruptError{Object: key, Reason: "its size is not the one in its root"}
		}
		for _, b := range p.Blocks {
			block, err := decodeBlock(key, int(b.Offset), data[b.Offset:b.Offset+b.Length])
			if err != nil {
				return err
			}
			f(block)
		}
	}
	return nil
}
