package sandbox

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

// keyOverlay also lists what was written to it, because a node opens a new key store by listing it.
type keyOverlay struct{ overlay }

func (o keyOverlay) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var all []string
		for _, store := range []blobstore.Raw{o.below, o.above} {
			for key, err := range store.List(ctx, prefix, after) {
				if err != nil {
					yield("", err)
					return
				}
				all = append(all, key)
			}
		}
		slices.Sort(all)
		for _, key := range all {
			if !yield(key, nil) {
				return
			}
		}
	}
}

// openKeyStore returns a key store whose changes stay in memory. The sandbox owns it if the node of bucketURL does.
func openKeyStore(ctx context.Context, url, bucketURL string) (_ *blobstore.Bucket, done func() error, _ error) {
	memory, err := blobstore.Open(ctx, "mem://", blobstore.Options{})
	if err != nil {
		return nil, nil, err
	}
	below, err := blobstore.Open(ctx, url, blobstore.Options{ReadOnly: true})
	if errors.Is(err, fs.ErrNotExist) { // a node would create the directory
		return memory, memory.Close, nil
	}
	if err != nil {
		return nil, nil, errors.Join(err, memory.Close())
	}
	store := blobstore.New(keyOverlay{overlay{below: below.Raw(), above: memory.Raw()}}, blobstore.Options{Logger: storecall.LoggerOf(ctx)})
	done = func() error { return errors.Join(store.Close(), below.Close(), memory.Close()) }
	if err := keystore.MoveOwner(ctx, store, bucketURL, ""); err != nil { // the sandbox's bucket has no URL
		return nil, nil, errors.Join(err, done())
	}
	return store, done, nil
}
