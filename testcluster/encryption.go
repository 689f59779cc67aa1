package testcluster

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

var masterKey = []byte("the master key of a test cluster")

// WithEncryption gives the nodes a master key, and a key store in memory on StoreHost. So they can
// have encrypted logs, which Audit reads too.
func WithEncryption() Option { return func(o *options) { o.keyStore = blobtest.NewMem() } }

// CopyKeys returns the master key and a copy of the key store, for a node that is recovered from
// a copy of the bucket. Without WithEncryption it returns the zero value. Safe for concurrent use.
func (c *Cluster) CopyKeys() node.EncryptionConfig {
	if c.opts.keyStore == nil {
		return node.EncryptionConfig{}
	}
	return node.EncryptionConfig{Store: blobstore.New(c.opts.keyStore.Clone(), blobstore.Options{}), MasterKey: masterKey}
}

// keys opens the key store for a reader of the bucket; nil without WithEncryption.
func (c *Cluster) keys(ctx context.Context) (keys.Store, error) {
	if c.opts.keyStore == nil {
		return nil, nil
	}
	master, err := keystore.LocalMaster(masterKey)
	if err != nil {
		return nil, err
	}
	store, err := keystore.Open(ctx, blobstore.New(c.opts.keyStore, blobstore.Options{}), master)
	if err != nil {
		return nil, err
	}
	return keystore.NewCache(store, slog.New(slog.DiscardHandler)), nil
}

// secondKeys gives the second decoder the keys of a store, which may be nil. *failed gets any
// error but a missing key, which is that of an erased log.
func secondKeys(ctx context.Context, store keys.Store, failed *error) decoder.Keys {
	if store == nil {
		return nil
	}
	return func(id [16]byte) []byte {
		key, err := store.Key(ctx, id)
		if err == nil {
			all := slices.Clone(key.Secret())
			for _, cluster := range key.ClusterKeys() {
				all = append(all, cluster.Secret()...)
			}
			return all
		}
		if !errors.Is(err, keys.ErrMissing) {
			*failed = err
		}
		return nil
	}
}
