package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal"
)

// A sandbox starts a stopped single node without changing its data directory or its bucket. The node runs on a temporary
// copy of the directory, and what it writes to the bucket stays in memory. A start on the real ones would record a boot
// and open a chain.

// These names in a data directory are those of package cluster.
const lockName, versionName, raftName = "LOCK", "VERSION", "raft"

// errNoNode means that no node has ever started on a directory.
var errNoNode = errors.New("is not the data directory of a node")

// startInSandbox starts a node on c.DataDir and a bucket, which it only reads. The directory stays locked
// until done is called; done also closes the node. Errors: errNoNode, *cluster.LockedError, and
// those of node.Open.
func startInSandbox(ctx context.Context, bucket *blobstore.Bucket, c node.Config) (n *node.Node, done func() error, err error) {
	var closers []func() error
	closeAll := func() (err error) {
		for i := len(closers) - 1; i >= 0; i-- {
			err = errors.Join(err, closers[i]())
		}
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, closeAll())
		}
	}()
	dir := c.DataDir
	if _, err := os.Stat(filepath.Join(dir, raftName)); dir == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%q %w", dir, errNoNode)
	}
	unlock, err := lockDataDir(dir)
	if err != nil {
		return nil, nil, err
	}
	closers = append(closers, unlock)
	if c.DataDir, err = os.MkdirTemp("", "wpd-sandbox-"); err != nil {
		return nil, nil, err
	}
	closers = append(closers, func() error { return os.RemoveAll(c.DataDir) })
	if err := copyState(c.DataDir, dir); err != nil {
		return nil, nil, fmt.Errorf("copy data directory %s: %w", dir, err)
	}
	// A node fences and deletes the journals of its earlier boots, so it must not see the real ones.
	journals := os.DirFS(cmp.Or(c.JournalDir, filepath.Join(dir, journal.DirName)))
	c.JournalDir = ""
	c.JournalBuckets, c.JournalStores = nil, nil
	if err := os.CopyFS(filepath.Join(c.DataDir, journal.DirName), journals); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("copy the journals of %s: %w", dir, err)
	}
	// A survey must report the real bucket. A node that starts lists only to find what others have written.
	c.Store = withChangesInMemory(ctx, bucket, overlay.Options{KeepBelow: true, ListOnlyBelow: true})
	closers = append(closers, c.Store.Close)
	if url := c.Encryption.KeyStore; url != "" {
		var closeKeys func() error
		if c.Encryption.Store, closeKeys, err = openSandboxKeyStore(ctx, url, bucket.URL()); err != nil {
			return nil, nil, &node.KeyError{Err: fmt.Errorf("key store: %w", err)}
		}
		closers = append(closers, closeKeys)
	}
	c.NoSync, c.MinFree = true, -1
	if n, err = node.Open(ctx, c); err != nil {
		return nil, nil, &sandboxError{err, c.DataDir, dir}
	}
	closers = append(closers, n.Close)
	return n, closeAll, nil
}

// withChangesInMemory returns a bucket that only reads below. Closing it leaves below open.
func withChangesInMemory(ctx context.Context, below *blobstore.Bucket, o overlay.Options) *blobstore.Bucket {
	raw := overlay.Raw{Store: overlay.New(below.Raw(), o)}
	return blobstore.New(raw, blobstore.Options{Logger: blobstore.OpenDefaultsOf(ctx).Logger})
}

// lockDataDir keeps a node from starting on a directory, and fails if one runs there.
func lockDataDir(dir string) (unlock func() error, err error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if errors.Is(err, fs.ErrNotExist) {
		return func() error { return nil }, nil // a running node has the file
	}
	if err != nil {
		return nil, err
	}
	ok, err := localdisk.TryLock(f)
	if err == nil && !ok {
		err = &cluster.LockedError{Dir: dir}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error { return errors.Join(localdisk.Unlock(f), f.Close()) }, nil
}

// copyState copies what a node needs of its directory, which may also hold a large cache.
func copyState(to, from string) error {
	version, err := os.ReadFile(filepath.Join(from, versionName))
	if err == nil {
		err = os.WriteFile(filepath.Join(to, versionName), version, 0o600)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.CopyFS(filepath.Join(to, raftName), os.DirFS(filepath.Join(from, raftName)))
}

// sandboxError is an error about the copy of a directory, with the name of the original.
type sandboxError struct {
	err            error
	copy, original string
}

func (e *sandboxError) Error() string { return strings.ReplaceAll(e.err.Error(), e.copy, e.original) }
func (e *sandboxError) Unwrap() error { return e.err }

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
