package bucketjournal

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
)

const (
	// IdentityKey names the object that makes a bucket a member.
	IdentityKey = "member.json"

	identityVersion  = 1
	identityBytesMax = 16 << 10
)

// errEmpty means that a bucket is not a member yet, or was emptied.
var errEmpty = errors.New("it has no " + IdentityKey + ", so it is new or was emptied")

// ErrMainChanged means that a member belongs to a cluster that its main bucket no longer holds.
var ErrMainChanged = errors.New("the main bucket has lost or changed its deployment")

// Owner identifies the deployment that may use a member. A copy of a bucket has the same cluster
// id and the same open chains, so Owner also holds what tells the two apart.
type Owner struct {
	Cluster string `json:"cluster"`
	Bucket  string `json:"bucket"` // URL of the main bucket, without secrets
	// Origin names the recovery that made the main bucket out of a backup; empty if none did.
	Origin string `json:"origin,omitempty"`
}

// admit returns an error unless me is the recorded owner o.
func (o Owner) admit(me Owner) error {
	const advice = "give this deployment journal buckets of its own, for example with ?prefix=second/"
	sameBucket := o.Bucket == me.Bucket || bucketurl.Parse(me.Bucket).Continues(bucketurl.Parse(o.Bucket), false)
	switch {
	case o.Cluster != me.Cluster && sameBucket:
		return fmt.Errorf("it belongs to cluster %.64s, which was in this main bucket, %.300q: %w", o.Cluster, o.Bucket, ErrMainChanged)
	case o.Cluster != me.Cluster:
		return fmt.Errorf("it belongs to cluster %.64s on the bucket %.300q: %s", o.Cluster, o.Bucket, advice)
	case o.Origin != me.Origin:
		return fmt.Errorf("it belongs to another deployment of this cluster, and one of the two was made from a backup: %s. "+
			"A move by backup needs that too, and a new URL in %s is not enough. "+
			"If it is this very deployment, and the main bucket has lost objects below backup/records/, put them back, or write the origin %q into %[2]s",
			advice, IdentityKey, me.Origin)
	case !sameBucket:
		return fmt.Errorf("it belongs to the bucket %.300q, and %q may be a copy of that: %s. "+
			"A copy of a node that had not stopped cleanly first needs wpd cluster recover --accept-journal-loss, without --journal-buckets. "+
			"If the bucket has moved and no node uses the old one, write its new URL into %s", o.Bucket, me.Bucket, advice, IdentityKey)
	}
	return nil
}

// CheckUnowned is Check for a main bucket that holds no cluster: it refuses any bucket that is a member. Errors: *RefusedError.
func (s *Set) CheckUnowned(ctx context.Context, mainURL string) error {
	if err := s.awaitChecks(ctx, errUnchecked, s.opened); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.buckets {
		if b.identity.ID != "" {
			return &RefusedError{URL: b.URL, Err: b.identity.admit(Owner{Bucket: mainURL})}
		}
	}
	return nil
}

// identity is the content of member.json.
type identity struct {
	Version int    `json:"version"`
	ID      string `json:"id"` // random, so a bucket that was emptied becomes another member
	Owner
}

// readIdentity reads member.json. Errors: errEmpty, journal.ErrDamaged.
func readIdentity(ctx context.Context, store *blobstore.Bucket) (identity, error) {
	b, _, err := store.ReadRange(ctx, IdentityKey, 0, identityBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return identity{}, errEmpty
	}
	if err != nil {
		return identity{}, err
	}
	var x identity
	err = json.Unmarshal(b, &x)
	switch {
	case x.Version > identityVersion: // its other fields may have other types
		return identity{}, fmt.Errorf("%s: %w, in format version %d; run that wpd on this node", IdentityKey, errNewer, x.Version)
	case err != nil || x.Version == 0 || fragment.CheckJournalBucketID(x.ID) != nil:
		return identity{}, damaged("%s is corrupt; repair it: it is like another member's, but for the id. "+
			"Delete it only while a node runs without this bucket, or after a clean stop: the bucket then counts for no earlier chain", IdentityKey)
	}
	return x, nil
}

// checkIdentity returns a journal.ErrDamaged unless the bucket is still the member with an id.
func checkIdentity(ctx context.Context, store *blobstore.Bucket, id string) error {
	x, err := readIdentity(ctx, store)
	switch {
	case errors.Is(err, errEmpty):
		return damaged("the bucket was emptied: %s is gone", IdentityKey)
	case err == nil && x.ID != id:
		return damaged("the bucket was emptied: %s has another id", IdentityKey)
	}
	return err
}

// createIdentity makes an empty bucket a member, and returns its identity. That is another node's if it came first.
func createIdentity(ctx context.Context, store *blobstore.Bucket, owner Owner) (identity, error) {
	// The id stands within the first 64 bytes, by which a create recognizes its own object.
	x := identity{Version: identityVersion, ID: rand.Text(), Owner: owner}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetIndent("", " ")
	encoder.SetEscapeHTML(false) // an operator may have to edit the URL
	err := encoder.Encode(x)
	if err != nil {
		return identity{}, err
	}
	err = store.Create(ctx, IdentityKey, b.Bytes())
	if errors.Is(err, fs.ErrExist) {
		return readIdentity(ctx, store)
	}
	return x, err
}
