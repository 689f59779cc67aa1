package keystore

import (
	"context"
	"crypto/ecdh"
	"crypto/hpke"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// ring is the cluster keys of a store, oldest first. The first names the store. It is never changed in place.
type ring []*keys.Key

func clusterKeyOf(secret []byte) *keys.Key {
	return keys.NewKey(fingerprint(secret), [keys.Size]byte(secret))
}

func (r ring) newest() *keys.Key { return r[len(r)-1] }

func (r ring) find(id keys.ID) *keys.Key {
	if i := slices.IndexFunc(r, func(k *keys.Key) bool { return k.ID() == id }); i >= 0 {
		return r[i]
	}
	return nil
}

// extend returns the ring with one more key, whose version no other has.
func (r ring) extend() ring {
	for {
		next := clusterKeyOf(newSecret())
		v := keys.VersionOf(next.ID())
		if v != 0 && !slices.ContainsFunc(r, func(k *keys.Key) bool { return keys.VersionOf(k.ID()) == v }) {
			return append(slices.Clone(r), next)
		}
	}
}

// wrap also proves that the wrapping can be undone: a key service may allow only one direction.
func (r ring) wrap(ctx context.Context, master Master) (_ *wrapping, err error) {
	newest := r.newest()
	w := &wrapping{Version: version, Master: master.Name(), Created: now()}
	if len(r) > 1 {
		var earlier []byte
		for _, k := range r[:len(r)-1] {
			earlier = append(earlier, k.Secret()...)
		}
		w.Version = versionLater
		w.ClusterKey = newest.ID()
		w.Earlier = wrapper(newest.Secret()).Seal(nil, nil, earlier, nil)
	}
	if w.Wrapped, w.MasterVersion, err = master.wrap(ctx, newest.Secret()); err != nil {
		return nil, err
	}
	if len(encode(w)) > objectBytesMax {
		return nil, fmt.Errorf("the key store has %d cluster keys, and can hold no more", len(r)-1)
	}
	back, err := master.unwrap(ctx, w)
	if err == nil && fingerprint(back) != newest.ID() {
		err = &serviceError{master.Name(), errors.New("it does not return what it was given")}
	}
	return w, err
}

// open returns the ring of a wrapping, given its newest key. first is the id that the root names.
func (w *wrapping) open(newest []byte, first keys.ID) (r ring, err error) {
	var all []byte
	if w.Earlier != nil {
		all, err = wrapper(newest).Open(nil, nil, w.Earlier, nil)
	}
	if all = append(all, newest...); err != nil || len(newest) != keys.Size || len(all)%keys.Size != 0 || fingerprint(all[:keys.Size]) != first {
		return nil, errDamaged
	}
	for secret := range slices.Chunk(all, keys.Size) {
		r = append(r, clusterKeyOf(secret))
	}
	return r, nil
}

// A running node may not have the new master key, so a new cluster key reaches it in a call. HPKE
// (RFC 9180) hides the key from an eavesdropper on that call, also without TLS.
var deliveryKEM = hpke.DHKEM(ecdh.X25519())

const deliveryInfo = "wpd cluster key"

func sealFor(publicKey []byte, cluster *keys.Key) ([]byte, error) {
	to, err := deliveryKEM.NewPublicKey(publicKey)
	if err != nil {
		return nil, fmt.Errorf("the node's public key: %w", err)
	}
	return hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(deliveryInfo), cluster.Secret())
}

// ErrUnknownKey: a node was sent something that is no cluster key of its key store.
var ErrUnknownKey = errors.New("not a cluster key of this node's key store")

// PublicKey returns the key to which a new cluster key is sealed for this process.
func (c *Cache) PublicKey() []byte { return c.private().PublicKey().Bytes() }

// AddClusterKey makes the cache read with a new cluster key, and with write, also write with it. It
// takes only a key that the key store holds, so no entry is written under a key that a restart would lose.
func (c *Cache) AddClusterKey(ctx context.Context, sealed []byte, write bool) error {
	secret, err := hpke.Open(c.private(), hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(deliveryInfo), sealed)
	if err != nil {
		return fmt.Errorf("%w: it was not sealed for this process", ErrUnknownKey)
	}
	s, err := c.Store()
	if err != nil {
		return err
	}
	all, err := s.wrappings(ctx, s.ID())
	if err != nil {
		return err
	}
	for _, w := range all {
		if r, err := w.open(secret, s.ID()); err == nil && w.ClusterKey == r.newest().ID() {
			if err := c.useRing(r, false); err != nil || !write {
				return err
			}
			return c.writeWith(ctx, r)
		}
	}
	return ErrUnknownKey
}

// writeWith makes the cache encrypt with the newest key of r, once the cluster's bucket records that key.
func (c *Cache) writeWith(ctx context.Context, r ring) error {
	claim, err := c.Claim()
	if claim != nil {
		err = claim.recordInUse(ctx, r)
	}
	if err != nil {
		return err
	}
	return c.useRing(r, true)
}

func (c *Cache) useRing(r ring, write bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := *c.store
	if have := next.ring.newest().ID(); r.find(have) == nil {
		return fmt.Errorf("%w: it does not follow the cluster key %s, which this node holds", ErrUnknownKey, have)
	}
	next.ring = r
	if write {
		next.writing = r.newest()
	}
	c.store = &next
	for _, e := range c.cached {
		e.key.Drop()
		e.key = next.withVersions(e.key)
	}
	return nil
}
