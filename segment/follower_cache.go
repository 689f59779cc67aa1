package segment

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// wholeKeeper is a Store for the reads of one object. It keeps the object's bytes if a read has returned them all.
type wholeKeeper struct {
	Store
	whole []byte
}

func (k *wholeKeeper) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := k.Store.ReadRange(ctx, key, offset, length)
	if err == nil && int64(len(data)) == size {
		k.whole = data
	}
	return data, size, err
}

// readWalked is readLink for a walk. Its first read covers a small fragment, so with CacheWalked the readers of that
// need no request of their own.
func (f *Follower) readWalked(ctx context.Context, store Store, n uint64) (link, error) {
	if !f.opts.CacheWalked || f.opts.Cache == nil {
		return readLink(ctx, store, f.chain, n)
	}
	keeper := &wholeKeeper{Store: store}
	l, err := readLink(ctx, keeper, f.chain, n)
	if err == nil && !l.needsCheck() {
		f.cacheFragment(l, keeper.whole)
	}
	return l, err
}

// cacheFragment caches the slices of a fragment if whole has them all intact. Otherwise its readers fetch it, and report
// any damage.
func (f *Follower) cacheFragment(l link, whole []byte) {
	found := make(map[fragment.LogID][]fragment.Batch)
	for _, s := range l.directory.Slices {
		row := s.Row(fragment.ObjectID{N: l.n})
		end := uint64(row.Offset) + uint64(row.Length)
		if end > uint64(len(whole)) {
			return
		}
		batches, err := fragment.ReadRow(s.Log, s.Attachment, f.chain.Epoch, row, whole[row.Offset:end:end])
		if err != nil {
			return
		}
		found[s.Log] = batches
	}
	if len(found) > 0 {
		f.opts.Cache.insert(&cached{key: cacheKey{epoch: f.chain.Epoch, n: l.n}, bytes: int64(cap(whole)), slices: found, class: classTail})
	}
}
