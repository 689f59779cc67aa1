package connect

import (
	"context"
	"errors"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
)

// openSandboxKeyStore returns a key store whose changes stay in memory. The sandbox owns it if the node of bucketURL does.
func openSandboxKeyStore(ctx context.Context, url, bucketURL string) (_ *blobstore.Bucket, done func() error, _ error) {
	below, err := drivers.Open(ctx, url, blobstore.Options{ReadOnly: true})
	if errors.Is(err, fs.ErrNotExist) { // a node would create the directory
		memory, err := drivers.Open(ctx, "mem://", blobstore.Options{})
		if err != nil {
			return nil, nil, err
		}
		return memory, memory.Close, nil
	}
	if err != nil {
		return nil, nil, err
	}
	// The listing has the new objects too, because a node opens a new key store by listing it.
	store := withChangesInMemory(ctx, below, overlay.Options{KeepBelow: true})
	done = func() error { return errors.Join(store.Close(), below.Close()) }
	if err := keystore.MoveOwner(ctx, store, bucketURL, ""); err != nil { // the sandbox's bucket has no URL
		return nil, nil, errors.Join(err, done())
	}
	return store, done, nil
}
