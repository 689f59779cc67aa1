package keystore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// Owner identifies the cluster that may change a key store. A copy of a cluster has the same UUID
// and the same logs, so the record also holds what tells the two apart.
type Owner struct {
	Version     int    `json:"version"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	// Origin names the recovery that made the bucket out of a backup; empty if none did.
	Origin string `json:"origin,omitempty"`
	Bucket string `json:"bucket"` // URL, without secrets
	// KeyStore is the URL under which the cluster uses the store. Copies of the store keep it.
	KeyStore string    `json:"key_store,omitempty"`
	Adopted  bool      `json:"adopted,omitempty"` // an operator handed the store over
	Created  time.Time `json:"created"`

	// Stateless is not stored. It says that the cluster could have started on any copy of its bucket.
	Stateless bool `json:"-"`

	generation uint64
}

func ownerKey(generation uint64) string { return fmt.Sprintf("%s%016x", ownersPrefix, generation) }

// owner returns the newest record; nil if there is none, as in a store of release 0.3.0.
func (o objects) owner(ctx context.Context) (*Owner, error) {
	all, err := o.numbered(ctx, ownersPrefix)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	newest := &Owner{generation: all[len(all)-1]}
	if err = o.load(ctx, ownerKey(newest.generation), newest); err != nil && !errors.Is(err, keys.ErrUnreachable) {
		err = fmt.Errorf("%w: in %s, %v; wpd key adopt records the owner again", keys.ErrNotOwner, o.bucket.URL(), err)
	}
	return newest, err
}

// Owner returns the store's newest record of its owner; nil if there is none.
func (s *Store) Owner(ctx context.Context) (*Owner, error) { return s.owner(ctx) }

// Adoption identifies the hand-over that made the owner; "" if there was none. It tells a copy
// of the store that another cluster has adopted from the store itself. o may be nil.
func (o *Owner) Adoption() string {
	if o == nil || !o.Adopted {
		return ""
	}
	return fingerprint(encode(o)).String()
}

// uses reports whether the owner's nodes use this place, and not a copy of it. o may be nil.
func (o *Owner) uses(place objects) bool {
	return o != nil && bucketurl.Parse(o.KeyStore).MayOverlap(bucketurl.Parse(place.bucket.URL()))
}

// is reports whether me is the recorded cluster, and not a copy of it.
func (o *Owner) is(me Owner) bool {
	sameDataDirs := o.Incarnation == me.Incarnation && !me.Stateless
	return o.Cluster == me.Cluster && o.Origin == me.Origin && bucketurl.Parse(me.Bucket).Continues(bucketurl.Parse(o.Bucket), sameDataDirs)
}

// MoveOwner records that the owner's bucket has the URL to, if it has the URL from now. It is for the view of a key
// store that a dry run writes to, because the node of a dry run has another bucket than the real one.
func MoveOwner(ctx context.Context, view *blobstore.Bucket, from, to string) error {
	o := objects{view}
	owner, err := o.owner(ctx)
	if errors.Is(err, keys.ErrUnreachable) {
		return err
	}
	if err != nil || owner == nil || !bucketurl.Parse(from).Continues(bucketurl.Parse(owner.Bucket), true) {
		return nil // the node finds the same, and refuses what only the owner may do
	}
	owner.Bucket = to
	return o.create(ctx, ownerKey(owner.generation+1), encode(owner))
}

// Claim decides what a node's cluster may change in its key store. Safe for concurrent use.
type Claim struct {
	bucket   objects
	store    *Store
	me       func() Owner
	founded  bool // this node has created the store
	readOnly bool // it records no owner

	mu      sync.Mutex
	refusal error // of the last check that got an answer
}

// Check returns keys.ErrNotOwner unless the cluster owns the key store. If the store has no owner,
// and the cluster cannot be a copy, it records the cluster as the owner.
func (c *Claim) Check(ctx context.Context) error {
	_, err := c.check(ctx)
	return err
}

// Refusal returns the last keys.ErrNotOwner without a request; nil if the cluster was the owner.
func (c *Claim) Refusal() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refusal
}

// check also reports whether a cluster that is not the owner may add keys. That is so if it used
// the store before there were owners, and no other cluster with its UUID has become the owner.
func (c *Claim) check(ctx context.Context) (mayCreate bool, err error) {
	if mayCreate, err = c.decide(ctx); errors.Is(err, errTaken) { // another node has recorded an owner
		mayCreate, err = c.decide(ctx)
	}
	if err == nil || errors.Is(err, keys.ErrNotOwner) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.refusal = err
	}
	return mayCreate, err
}

func (c *Claim) decide(ctx context.Context) (mayCreate bool, _ error) {
	me := c.me()
	owner, err := c.store.owner(ctx)
	if err != nil || owner != nil && owner.is(me) {
		return err == nil, err
	}
	named, err := c.bucket.clusterKey(ctx)
	if err != nil {
		return false, ofBucket(err)
	}
	bound := named == c.store.ID()
	const advice = "If this cluster replaces it for good, run wpd key adopt"
	if owner != nil {
		return bound && owner.Cluster != me.Cluster, fmt.Errorf("%w: its owner is cluster %s on the bucket %s. %s", keys.ErrNotOwner, owner.Cluster, owner.Bucket, advice)
	}
	// Only a recovery makes a cluster out of a backup, so the first incarnation is no such copy.
	original := c.founded || bound && me.Incarnation == 1
	if !original && me.Incarnation == 1 {
		ids, err := c.store.ids(ctx, keysPrefix)
		if err != nil {
			return false, err
		}
		original = len(ids) == 0
	}
	switch {
	case !original:
		return bound, fmt.Errorf("%w: it records no owner, and another cluster may be using it. If none is, run wpd key adopt", keys.ErrNotOwner)
	case !c.readOnly:
		err = c.record(ctx, me, 1)
	}
	return err == nil, err
}

func (c *Claim) record(ctx context.Context, me Owner, generation uint64) error {
	if err := c.store.checkPresent(ctx); err != nil {
		return err
	}
	me.Version = version
	me.Created = now()
	me.KeyStore = c.store.bucket.URL()
	return c.store.create(ctx, ownerKey(generation), encode(me))
}

// Adopt makes the cluster the owner.
func (c *Claim) Adopt(ctx context.Context) error {
	me := c.me()
	me.Adopted = true
	owner, err := c.store.owner(ctx)
	switch {
	case owner == nil && err == nil:
		err = c.record(ctx, me, 1)
	case errors.Is(err, keys.ErrNotOwner), err == nil && !owner.is(me):
		err = c.record(ctx, me, owner.generation+1)
	}
	if err != nil && !errors.Is(err, errTaken) {
		return err
	}
	if err := c.Check(ctx); err != nil {
		return err
	}
	return ofBucket(c.bind(ctx))
}

// bind names the key store in the cluster's bucket.
func (c *Claim) bind(ctx context.Context) error {
	return c.bucket.create(ctx, rootKey, encode(root{version, c.store.ID()}))
}

// copyOwner gives a copy of the store the same owner, so that no other cluster changes the copy.
// It refuses an existing target from before a hand-over: that may be the former owner's key store,
// and the new owner's erasures would destroy its keys. For the same reason, it refuses to update
// a copy that another cluster has adopted from the former owner's key store.
func (s *Store) copyOwner(ctx context.Context, target objects, exists bool) error {
	mine, err := s.owner(ctx)
	if err != nil || mine == nil {
		return err
	}
	theirs, err := target.owner(ctx)
	switch {
	case err != nil:
		return err
	case theirs != nil && theirs.generation > mine.generation && mine.uses(s.objects):
	case theirs != nil && (theirs.generation > mine.generation && !mine.Adopted || theirs.generation == mine.generation && theirs.is(*mine)):
		return nil
	case theirs != nil && theirs.generation > mine.generation:
		// The source is an older copy only if the target has its record too.
		if same, err := target.read(ctx, ownerKey(mine.generation)); err == nil && string(same) == string(encode(mine)) {
			return nil
		} else if errors.Is(err, keys.ErrUnreachable) {
			return err
		}
	case theirs == nil && (!exists || !mine.Adopted):
		return target.create(ctx, ownerKey(mine.generation), encode(mine))
	}
	return fmt.Errorf("%w: %s belongs to another cluster than %s does; after wpd key adopt, start a new copy", ErrTarget, target.bucket.URL(), s.bucket.URL())
}
