// Package keystore keeps the keys of encrypted logs in an object store apart from the bucket.
//
// Each log's key is one object, wrapped by a cluster key. A master key wraps only the newest cluster
// key. So only Open calls a key service, and a rotation changes one object. Objects are created
// and deleted, never replaced. A node uses its Store through a Cache.
package keystore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Store is an open key store. Safe for concurrent use.
type Store struct {
	objects
	ring    ring
	writing *keys.Key // of the ring: it wraps new keys, and its version encrypts new batches
}

// ErrEmpty: no node has used this place as its key store.
var ErrEmpty = errors.New("key store not found")

func (o objects) empty() error {
	return fmt.Errorf("%w: %s has no %s; a node creates that when it first starts with --key-store", ErrEmpty, o.bucket.URL(), rootKey)
}

// Open unwraps the cluster key of an existing key store. It writes nothing. The caller
// closes the bucket after the Store's last use, and may close the master key at once.
func Open(ctx context.Context, bucket *blobstore.Bucket, master Master) (*Store, error) {
	o := objects{bucket}
	id, err := o.clusterKey(ctx)
	if err != nil {
		return nil, err
	}
	if id.IsZero() {
		return nil, o.empty()
	}
	r, err := o.unwrapClusterKeys(ctx, id, master)
	if err != nil {
		return nil, err
	}
	return &Store{objects: o, ring: r, writing: r.newest()}, nil
}

// OpenOrCreate is Open, and first creates the cluster key if the store has none. Of
// several callers at once, one's key is chosen for all.
func OpenOrCreate(ctx context.Context, bucket *blobstore.Bucket, master Master) (*Store, error) {
	s, _, err := openOrCreate(ctx, bucket, master)
	return s, err
}

func openOrCreate(ctx context.Context, bucket *blobstore.Bucket, master Master) (_ *Store, created bool, _ error) {
	o := objects{bucket}
	if err := o.checkNoBucket(ctx); err != nil {
		return nil, false, err
	}
	s, err := Open(ctx, bucket, master)
	if !errors.Is(err, ErrEmpty) {
		return s, false, err
	}
	if created, err = o.createClusterKey(ctx, master); err == nil {
		s, err = Open(ctx, bucket, master)
	}
	return s, created, err
}

// createClusterKey reports whether its key was chosen.
func (o objects) createClusterKey(ctx context.Context, master Master) (chosen bool, _ error) {
	if err := o.checkUnused(ctx); err != nil {
		return false, err
	}
	if err := master.checkExists(ctx); err != nil {
		return false, err
	}
	// The wrapping comes first, so that a root never names a key that a crash has lost.
	first := clusterKeyOf(newSecret())
	id := first.ID()
	w, err := ring{first}.wrap(ctx, master)
	if err != nil {
		return false, err
	}
	if err := o.create(ctx, wrappingKey(id, 1), encode(w)); err != nil {
		return false, err
	}
	if err = o.create(ctx, rootKey, encode(root{version, id})); errors.Is(err, errTaken) {
		return false, o.delete(ctx, wrappingKey(id, 1))
	}
	return err == nil, err
}

// checkUnused refuses a new cluster key in a key store that has lost its root.
func (o objects) checkUnused(ctx context.Context) error {
	ids, err := o.ids(ctx, keysPrefix)
	if err != nil || len(ids) == 0 {
		return err
	}
	// Another node may have created the root, and then a key, since Open looked.
	if id, err := o.clusterKey(ctx); err != nil || !id.IsZero() {
		return err
	}
	return fmt.Errorf("%w: %s has keys, but no %s; copy that object from the cluster's bucket, or from a backup of the key store", keys.ErrMissing, o.bucket.URL(), rootKey)
}

func (o objects) unwrapClusterKeys(ctx context.Context, id keys.ID, master Master) (ring, error) {
	all, err := o.wrappings(ctx, id)
	if err != nil {
		return nil, err
	}
	var names []string
	var unreachable, damaged error
	var newest keys.ID // of the wrappings that got no answer
	wrong := keys.ErrWrongMaster
	for _, w := range slices.Backward(all) {
		if w.damage != nil {
			damaged = w.damage
			continue
		}
		names = append(names, MasterInfo{Name: w.Master, Version: w.masterVersion()}.String())
		var r ring
		secret, err := master.unwrap(ctx, &w.wrapping)
		if err == nil {
			r, err = w.open(secret, id)
		}
		switch {
		case err == nil && (unreachable == nil || r.newest().ID() == newest):
			return r, nil
		case err == nil: // the wrapping that got no answer has more cluster keys
		case errors.Is(err, keys.ErrUnreachable):
			unreachable, newest = err, cmp.Or(newest, w.ClusterKey, id)
		case errors.Is(err, errDamaged), w.Master == master.Name() && strings.HasPrefix(w.Master, localPrefix):
			damaged = fmt.Errorf("%s %w", wrappingKey(id, w.generation), errDamaged)
		default:
			wrong = err
		}
	}
	switch {
	case unreachable != nil:
		return nil, unreachable
	case damaged != nil:
		return nil, fmt.Errorf("%w: the cluster key of %s: %w", keys.ErrMissing, o.bucket.URL(), damaged)
	case len(all) == 0:
		if err := o.checkNoBucket(ctx); err != nil { // a bucket has a copy of the root
			return nil, err
		}
		return nil, fmt.Errorf("%w: %s has no cluster key below %s; restore it from a backup of the key store", keys.ErrMissing, o.bucket.URL(), wrappingsPrefix(id))
	}
	return nil, fmt.Errorf("%w: %s was given, but the key store %s needs %s", wrong, master.Name(), o.bucket.URL(), strings.Join(slices.Compact(names), " or "))
}

type storedWrapping struct {
	wrapping
	generation uint64
	damage     error // why it cannot be decoded
}

// storedWrappings reads all wrappings of a cluster key, oldest first. A rotation adds its wrapping before it
// deletes any, so the listing is complete once it is the same before and after the reads.
func (o objects) storedWrappings(ctx context.Context, id keys.ID) ([]storedWrapping, error) {
	var all []storedWrapping
	for before, first := []uint64(nil), true; ; first = false {
		generations, err := o.numbered(ctx, wrappingsPrefix(id))
		if err != nil || !first && slices.Equal(generations, before) {
			return all, err
		}
		all, before = nil, generations
		for _, generation := range generations {
			w := storedWrapping{generation: generation}
			if w.damage = o.load(ctx, wrappingKey(id, generation), &w.wrapping); errors.Is(w.damage, keys.ErrUnreachable) {
				return nil, w.damage
			}
			all = append(all, w)
		}
	}
}

// ID returns the id of the first cluster key, which tells this key store and its backups from all others.
func (s *Store) ID() keys.ID { return s.ring[0].ID() }

// Writing returns the id of the cluster key under which new entries are encrypted.
func (s *Store) Writing() keys.ID { return s.writing.ID() }

func (s *Store) withVersions(k *keys.Key) *keys.Key {
	if s.Writing() == s.ID() {
		return k.WithVersions(s.ring[1:], 0)
	}
	return k.WithVersions(s.ring[1:], keys.VersionOf(s.Writing()))
}

// Create stores a new key for a log.
func (s *Store) Create(ctx context.Context, log string) (*keys.Key, error) {
	// A directory whose disk is not mounted would take the key, and hide it later.
	if err := s.checkPresent(ctx); err != nil {
		return nil, err
	}
	id, secret := keys.NewID(), newSecret()
	k := logKey{Version: version, Log: log, Created: now(), Wrapped: wrapper(s.writing.Secret()).Seal(nil, nil, secret, id[:])}
	if s.Writing() != s.ID() {
		k.Version, k.ClusterKey = versionLater, s.Writing()
	}
	if err := s.create(ctx, keysPrefix+id.String(), encode(k)); err != nil {
		return nil, err
	}
	return s.withVersions(keys.NewKey(id, [keys.Size]byte(secret))), nil
}

// checkPresent makes sure that the place still holds the key store that was opened.
func (s *Store) checkPresent(ctx context.Context) error {
	id, err := s.clusterKey(ctx)
	if err == nil && id != s.ID() {
		err = errors.New(s.bucket.URL() + " was emptied or replaced")
	}
	if err != nil && !errors.Is(err, keys.ErrUnreachable) {
		return fmt.Errorf("%w: %w", keys.ErrUnreachable, err)
	}
	return err
}

// Get reads and unwraps a key. It refuses an erased key that is still stored.
func (s *Store) Get(ctx context.Context, id keys.ID) (*keys.Key, error) {
	key, _, err := s.get(ctx, id)
	if err == nil {
		err = s.checkNotErased(ctx, id)
	}
	if err != nil {
		return nil, err
	}
	return key, nil
}

func (s *Store) get(ctx context.Context, id keys.ID) (_ *keys.Key, stored logKey, _ error) {
	name := keysPrefix + id.String()
	err := s.load(ctx, name, &stored)
	if cluster := s.ring.find(cmp.Or(stored.ClusterKey, s.ID())); err == nil && cluster == nil {
		err = fmt.Errorf("%s needs the cluster key %s, which this master key does not open", name, stored.ClusterKey)
	} else if err == nil {
		if secret, err := wrapper(cluster.Secret()).Open(nil, nil, stored.Wrapped, id[:]); err == nil && len(secret) == keys.Size {
			return s.withVersions(keys.NewKey(id, [keys.Size]byte(secret))), stored, nil
		}
		err = fmt.Errorf("%s %w", name, errDamaged)
	}
	switch {
	case errors.Is(err, keys.ErrUnreachable):
	case errors.Is(err, errAbsent):
		err = s.whyAbsent(ctx, id)
	default:
		err = fmt.Errorf("%w: in the key store %s, %w", keys.ErrMissing, s.bucket.URL(), err)
	}
	return nil, stored, err
}

func (s *Store) checkNotErased(ctx context.Context, id keys.ID) error {
	switch _, err := s.read(ctx, erasedPrefix+id.String()); {
	case err == nil:
		return fmt.Errorf("%w (key %s)", keys.ErrErased, id)
	case !errors.Is(err, errAbsent):
		return err
	}
	return nil
}

func (s *Store) whyAbsent(ctx context.Context, id keys.ID) error {
	if err := s.checkNotErased(ctx, id); err != nil {
		return err
	}
	if err := s.checkPresent(ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w: the key store %s has no key %s", keys.ErrMissing, s.bucket.URL(), id)
}

// Destroy erases a key. It succeeds if the key is gone already.
func (s *Store) Destroy(ctx context.Context, id keys.ID) error {
	if err := s.checkPresent(ctx); err != nil {
		return err
	}
	return s.erase(ctx, id)
}
