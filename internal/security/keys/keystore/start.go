package keystore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// ErrOtherStore: the cluster keeps its keys in another key store.
var ErrOtherStore = errors.New("wrong key store")

// Start opens a node's key store in two steps. The first node copies the store's root to the
// bucket. So a node with a mistyped URL, or with a directory that the others cannot see, fails
// before it stores a key there.
type Start struct {
	bucket, place objects
	master        Master
	store         *Store // nil: the place was empty
	founded       bool   // this node has created it
}

// Prepare does what needs no metadata. It writes nothing.
func Prepare(ctx context.Context, bucket, place *blobstore.Bucket, master Master) (*Start, error) {
	s := &Start{bucket: objects{bucket}, place: objects{place}, master: master}
	if err := s.place.checkNoBucket(ctx); err != nil {
		return nil, err
	}
	_, err := s.checkBound(ctx)
	if err == nil {
		s.store, err = Open(ctx, place, master)
	}
	if err != nil && !errors.Is(err, ErrEmpty) {
		return nil, err
	}
	return s, nil
}

// Open does the part of Finish that refuses a wrong key store, or creates one. It changes nothing in the bucket.
func (s *Start) Open(ctx context.Context, used map[keys.ID]bool) error {
	_, err := s.open(ctx, used)
	return err
}

func (s *Start) open(ctx context.Context, used map[keys.ID]bool) (bound bool, err error) {
	bound, err = s.checkBound(ctx)
	if err == nil && !bound && len(used) > 0 { // as after a recovery from a backup
		err = s.checkKnowsAny(ctx, used)
	}
	if err == nil && s.store == nil {
		s.store, s.founded, err = openOrCreate(ctx, s.place.bucket, s.master)
	}
	return bound, err
}

// CheckComplete returns keys.ErrMissing if the store lacks a cluster key, or a used key that was not erased.
// Open must have succeeded.
func (s *Start) CheckComplete(ctx context.Context, used map[keys.ID]bool) error {
	c := &Claim{bucket: s.bucket, store: s.store}
	if err := c.checkCurrent(ctx); err != nil {
		return err
	}
	ctx, cancel := operationContext(ctx)
	defer cancel()
	lacking := maps.Clone(used)
	// In this order, one of the listings has a key that is erased meanwhile.
	for _, prefix := range []string{keysPrefix, erasedPrefix} {
		if len(lacking) == 0 {
			return nil
		}
		listed, _, err := s.place.findIDs(ctx, prefix, slices.Collect(maps.Keys(lacking)))
		if err != nil {
			return err
		}
		maps.DeleteFunc(lacking, func(id keys.ID, _ bool) bool { return listed[id] })
	}
	if len(lacking) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the key store %s lacks %d of the %d keys that logs need", keys.ErrMissing, s.place.bucket.URL(), len(lacking), len(used))
}

// Finish creates the key store if the cluster has none. used are the keys that logs need. me describes
// the cluster. A cluster that may not
// add keys, such as a recovered backup, changes nothing in the store, and its bucket does not name the store.
// Errors: *OutdatedError, among others.
func (s *Start) Finish(ctx context.Context, used map[keys.ID]bool, me func() Owner) (*Claim, error) {
	bound, err := s.open(ctx, used)
	if err != nil {
		return nil, err
	}
	c := &Claim{bucket: s.bucket, store: s.store, me: me, founded: s.founded}
	if err = c.checkCurrent(ctx); err == nil {
		err = c.recordInUse(ctx, s.store.ring)
	}
	if err != nil {
		return nil, err
	}
	mayCreate, err := c.check(ctx)
	if err != nil && !errors.Is(err, keys.ErrNotOwner) {
		return nil, err
	}
	if bound || !mayCreate {
		return c, nil
	}
	if err = c.bind(ctx); errors.Is(err, errTaken) {
		_, err = s.checkBound(ctx)
		return c, err
	}
	return c, ofBucket(err)
}

// FinishReadOnly is Finish for a read-only instance, and writes nothing. Errors: ErrEmpty, *OutdatedError, among others.
func (s *Start) FinishReadOnly(ctx context.Context, used map[keys.ID]bool, me func() Owner) (*Claim, error) {
	if s.store == nil {
		return nil, s.place.empty()
	}
	bound, err := s.checkBound(ctx)
	if err == nil && !bound && len(used) > 0 {
		err = s.checkKnowsAny(ctx, used)
	}
	if err != nil {
		return nil, err
	}
	c := &Claim{bucket: s.bucket, store: s.store, me: me, readOnly: true}
	if err := c.checkCurrent(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// ofBucket keeps a failure of the bucket from being blamed on the key store.
func ofBucket(err error) error {
	if !errors.Is(err, keys.ErrUnreachable) {
		return err
	}
	return fmt.Errorf("%w: bucket%s", blobstore.ErrUnavailable, strings.TrimPrefix(err.Error(), keys.ErrUnreachable.Error()+":"))
}

// checkBound reports whether the bucket names a key store, and fails if that is another one.
func (s *Start) checkBound(ctx context.Context) (bound bool, _ error) {
	want, err := s.bucket.clusterKey(ctx)
	if errors.Is(err, errDamaged) {
		return false, fmt.Errorf("%w; put it back from the key store, which has the same object, or run wpd cluster recover", err)
	}
	if err != nil || want.IsZero() {
		return false, ofBucket(err)
	}
	have, err := s.place.clusterKey(ctx)
	if err != nil || have == want {
		return true, err
	}
	holds := have.String()
	if have.IsZero() {
		holds = "none"
	}
	return true, fmt.Errorf("%w: %s in the bucket names the key store %s, but %s holds %s; all nodes need the same key store",
		ErrOtherStore, rootKey, want, s.place.bucket.URL(), holds)
}

func (s *Start) checkKnowsAny(ctx context.Context, used map[keys.ID]bool) error {
	for _, prefix := range []string{keysPrefix, erasedPrefix} {
		ids, err := s.place.ids(ctx, prefix)
		if err != nil {
			return err
		}
		for id := range used {
			if ids[id] {
				return nil
			}
		}
	}
	return fmt.Errorf("%w: the cluster has encrypted logs, and %s holds none of their keys", ErrOtherStore, s.place.bucket.URL())
}

// CheckNamed returns ErrOtherStore unless named, the content of keys.StoreObject in a cluster's bucket, names this store.
func (s *Store) CheckNamed(named []byte) error {
	var r root
	if len(named) == 0 {
		return fmt.Errorf("%w: the server's cluster has no key store", ErrOtherStore)
	}
	if err := decode(rootKey, named, &r); err != nil || r.ClusterKey == s.ID() {
		return err
	}
	return fmt.Errorf("%w: the server's cluster uses the key store %s, but %s holds %s", ErrOtherStore, r.ClusterKey, s.bucket.URL(), s.ID())
}

// DamagedRoot reports whether data, the content of keys.StoreObject, name no key store. A newer format is not damage.
func DamagedRoot(data []byte) bool {
	var r root
	err := decode(rootKey, data, &r)
	return errors.Is(err, errDamaged) || err == nil && r.ClusterKey.IsZero()
}
