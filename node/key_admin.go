package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/rpc/server"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// keyAdmin reports on a node's key store, and serves the KeyService.
type keyAdmin struct {
	node  *Node
	cache *keystore.Cache // nil without a key store

	// beforeTakeover refuses a stateless start that lacks keys.
	beforeTakeover func(context.Context, *fsm.State) error
}

var _ server.Keys = (*keyAdmin)(nil)

// claim returns why the node has no key at all, if that is so.
func (k *keyAdmin) claim() (*keystore.Claim, error) {
	if k.cache == nil {
		return nil, keys.ErrNoFlags
	}
	return k.cache.Claim()
}

// stored returns the keys as the key store has them now. The node's cache would hide a loss until the next start.
func (k *keyAdmin) stored() keys.Store {
	if k.cache != nil {
		if store, locked := k.cache.Store(); locked == nil {
			return keystore.NewCache(store, k.node.cfg.Logger)
		}
	}
	return k.node.keys
}

// status returns nil if the node has no key store and needs none. It sends no request.
func (k *keyAdmin) status() *adminv1.Keys {
	claim, locked := k.claim()
	if locked != nil {
		var used int
		k.node.member.View(func(s *fsm.State) { used = fsm.KeyCount(s) })
		given := cmp.Or(k.node.cfg.Keys, keys.None) != keys.None // by a test
		if k.cache == nil && (used == 0 || given) {
			return nil
		}
		return &adminv1.Keys{Locked: locked.Error(), Unavailable: uint64(used)}
	}
	_, lacking := k.cache.Counts()
	s := &adminv1.Keys{Unavailable: uint64(lacking)}
	if err := claim.Refusal(); err != nil {
		s.NotOwner = err.Error()
	}
	return s
}

func (k *keyAdmin) registerMetrics() error {
	var set telemetry.Metrics
	set.GaugeFunc("wpd_keys_cached", "Keys of encrypted logs that the node holds in memory.", func() float64 {
		if k.cache == nil {
			return 0
		}
		held, _ := k.cache.Counts()
		return float64(held)
	})
	set.GaugeFunc("wpd_keys_unavailable", "Keys that logs need and that the node could not load. Those logs are unavailable at this node; wpd key status says why.", func() float64 {
		return float64(k.status().GetUnavailable())
	})
	set.Flag("wpd_keys_locked", "1 if the node cannot open its key store, or has none although the cluster has encrypted logs. wpd status says why.", func() bool {
		return k.status().GetLocked() != ""
	})
	return k.node.register(set.All...)
}

// EraseKey implements keys.Eraser.
func (k *keyAdmin) EraseKey(ctx context.Context, id keys.ID) error {
	return k.node.router.EraseKey(ctx, id)
}

// KeyStore implements server.Keys.
func (k *keyAdmin) KeyStore(ctx context.Context) (_ *adminv1.GetKeyStoreResponse, err error) {
	r, e := new(adminv1.GetKeyStoreResponse), &k.node.cfg.Encryption
	if e.KeyStore != "" {
		r.Url = blobstore.Redact(e.KeyStore)
	}
	if e.MasterKeyFile != "" {
		if r.MasterKeyFile, err = filepath.Abs(e.MasterKeyFile); err != nil {
			return nil, err
		}
	}
	claim, locked := k.claim()
	if locked != nil {
		r.Locked = locked.Error()
		if outdated, ok := errors.AsType[*keystore.OutdatedError](locked); ok {
			r.MissingClusterKey = outdated.ClusterKey.String()
		}
		return r, nil
	}
	if err := claim.Check(ctx); errors.Is(err, keys.ErrNotOwner) {
		r.NotOwner = err.Error()
	} else if err != nil {
		return nil, keyAPIError(err)
	}
	store, err := k.cache.Store()
	if err != nil {
		return nil, keyAPIError(err)
	}
	if r.NotOwner == "" {
		owner, err := store.Owner(ctx)
		if err != nil {
			return nil, keyAPIError(err)
		}
		r.Adoption = owner.Adoption()
	}
	r.Id = store.ID().String()
	r.ClusterKey = store.Writing().String()
	r.PublicKey = k.cache.PublicKey()
	return r, nil
}

// changeable returns the claim to an open key store, unless the node is read-only.
func (k *keyAdmin) changeable() (*keystore.Claim, error) {
	if err := k.node.writable(); err != nil {
		return nil, err
	}
	claim, err := k.claim()
	return claim, keyAPIError(err)
}

// AdoptKeyStore implements server.Keys.
func (k *keyAdmin) AdoptKeyStore(ctx context.Context) error {
	claim, err := k.changeable()
	if err != nil {
		return err
	}
	if err = claim.Adopt(ctx); err == nil || errors.Is(err, keys.ErrNotOwner) {
		return keyAPIError(err)
	}
	return fmt.Errorf("%w: %v", api.ErrUncertain, err)
}

// AddClusterKey implements server.Keys.
func (k *keyAdmin) AddClusterKey(ctx context.Context, sealed []byte, write bool) error {
	if _, err := k.changeable(); err != nil {
		return err
	}
	return keyAPIError(k.cache.AddClusterKey(ctx, sealed, write))
}

// keyAPIError puts an error of the key store into the words of wal/api.
func keyAPIError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, keys.ErrUnreachable), errors.Is(err, blobstore.ErrUnavailable):
		return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	case errors.Is(err, keys.ErrNotOwner):
		return fmt.Errorf("%w: %w", api.ErrKey, err)
	}
	return fmt.Errorf("%w: %v", api.ErrKey, err)
}
