package bucketjournal

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/segment/journal"
)

// Membership says whose member a bucket is.
type Membership struct {
	ID      string // empty if it is no member
	Owner   Owner
	Problem error // why the deployment that has asked cannot use it; nil if it can
}

// Inspect judges a bucket as a node of the deployment me would, and changes nothing. An error is the store's.
func Inspect(ctx context.Context, store *blobstore.Bucket, me Owner) (Membership, error) {
	x, err := readIdentity(ctx, store)
	if err == nil {
		return Membership{ID: x.ID, Owner: x.Owner, Problem: x.admit(me)}, nil
	}
	if errors.Is(err, errEmpty) {
		err = refuseMainBucket(ctx, store)
	}
	if errors.Is(err, errMainBucket) || errors.Is(err, errNewer) || errors.Is(err, journal.ErrDamaged) {
		return Membership{Problem: err}, nil
	}
	return Membership{}, err
}
