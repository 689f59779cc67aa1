package keystore

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// A copy of the key store from before RotateDataKeys opens every log's key, but only in the version that
// the rotation has replaced. So a node records a later cluster key in the bucket before it encrypts with
// that key, and refuses a key store that lacks a recorded one.

// OutdatedError means that the key store, as far as the master key opens it, lacks a cluster key that
// the bucket records. It matches keys.ErrMissing.
type OutdatedError struct {
	Store      string // URL
	ClusterKey keys.ID
}

func (e *OutdatedError) Error() string {
	return fmt.Sprintf("%v: the cluster got the cluster key %s from wpd key rotate --new-data-keys, and %s does not have it under this master key; "+
		"restart the node with a key store and a master key from after that rotation", keys.ErrMissing, e.ClusterKey, e.Store)
}

func (e *OutdatedError) Unwrap() error { return keys.ErrMissing }

// checkCurrent returns an *OutdatedError unless the store has every cluster key that the bucket records.
func (c *Claim) checkCurrent(ctx context.Context) error {
	recorded, err := c.bucket.ids(ctx, keys.InUsePrefix)
	for id := range recorded {
		if c.store.ring.find(id) == nil {
			return &OutdatedError{c.store.bucket.URL(), id}
		}
	}
	return ofBucket(err)
}

// recordInUse records the newest key of r in the bucket, unless that is the store's first.
func (c *Claim) recordInUse(ctx context.Context, r ring) error {
	if len(r) == 1 {
		return nil
	}
	id := r.newest().ID()
	err := c.bucket.create(ctx, keys.InUsePrefix+id.String(), encode(root{version, id}))
	if errors.Is(err, errTaken) { // its content is damaged, but nodes read only its name
		return nil
	}
	return ofBucket(err)
}
