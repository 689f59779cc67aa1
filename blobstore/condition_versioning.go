package blobstore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"
)

const (
	// versioningKeys is how many keys a test creates twice, all at once, so that it reaches many servers.
	versioningKeys = 64
	// keyWriteEvery is how often GCS and R2 allow a write to one key. A refused create may count as one.
	keyWriteEvery = time.Second
)

// refusesWithVersioning tests the condition after a create was answered with a version id.
//
// A store's servers learn of versioning one by one, on S3 within 15 minutes, and a refusal does not show whether its
// server knew. So the test asks many of them, and then creates a new object. If that has a version id, versioning was
// enabled before and after the refusals, and the test is conclusive. Otherwise few servers know of it yet, or it is
// suspended again.
func (p *probe) refusesWithVersioning(ctx context.Context, newKey func() string) (conclusive bool, err error) {
	toDelete := newKey() // created first, so that its delete need not wait for keyWriteEvery
	if _, err := p.createVersioned(ctx, toDelete); err != nil {
		return false, err
	}
	if err := p.refusesAll(ctx, newKey); err != nil {
		return false, explainVersioning(err, true)
	}
	if versioned, err := p.createVersioned(ctx, newKey()); versioned || err != nil {
		return versioned, err
	}
	return false, p.createsDeletedKey(ctx, toDelete)
}

// createVersioned makes sure that an object exists, and reports whether the answer had a version id.
func (p *probe) createVersioned(ctx context.Context, key string) (bool, error) {
	ctx, versions := watchVersionIDs(ctx)
	if err := p.createBounded(ctx, key, []byte(key)); err != nil && !errors.Is(err, fs.ErrExist) {
		return false, err
	}
	return versions.seen(), nil
}

// refusesAll expects many concurrent refusals. Each has its own key, so that their waits for keyWriteEvery overlap.
func (p *probe) refusesAll(ctx context.Context, newKey func() string) error {
	results := make([]error, versioningKeys)
	var keys sync.WaitGroup
	for i := range results {
		key := newKey()
		keys.Go(func() { results[i] = p.refusesSecond(ctx, key) })
	}
	keys.Wait()
	if i := slices.IndexFunc(results, brokenPromise); i >= 0 {
		return results[i]
	}
	return cmp.Or(results...)
}

// refusesSecond returns nil only if the store accepts at most one create of a key.
func (p *probe) refusesSecond(ctx context.Context, key string) error {
	accepted, err := p.refuses(ctx, key)
	if err == nil && accepted > 1 { // anybody may delete the objects of a probe
		return errors.New("the object " + key + " was deleted or replaced during the test")
	}
	return err
}

// createsDeletedKey recognizes Ceph RGW 16 after versioning was suspended, when it honours the condition again: it
// takes a delete marker for an object. The key must exist.
func (p *probe) createsDeletedKey(ctx context.Context, key string) error {
	// One refusal may be for an attempt whose answer was lost.
	for range conditionCreates {
		deleting, versions := watchVersionIDs(ctx)
		err := p.Delete(deleting, key)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // a backup's target need not allow deletes
			return err
		}
		if !versions.deleteMarker.Load() {
			return nil
		}
		if err := p.createBounded(ctx, key, []byte(key)); !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return &ProbeError{promiseRefuses, "versioning was enabled briefly, and the store now refuses to create a deleted key; " +
		"so does Ceph RGW 16, where a create of that time may have replaced an object"}
}

// pacedWrites delays the retry of a throttled write by at least keyWriteEvery. The usual backoff would send five
// retries in that time, for each key of a test.
type pacedWrites struct{ Raw }

func (r pacedWrites) Create(ctx context.Context, key string, parts [][]byte) error {
	return withKeyPause(r.Raw.Create(ctx, key, parts))
}

func (r pacedWrites) Delete(ctx context.Context, key string) error {
	return withKeyPause(r.Raw.Delete(ctx, key))
}

func withKeyPause(err error) error {
	if e, ok := errors.AsType[*ThrottledError](err); ok && e.After < keyWriteEvery {
		return markKeyBusy(&ThrottledError{After: keyWriteEvery, Err: e.Err})
	}
	return err
}
