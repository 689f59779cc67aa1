package blobcore

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

const (
	// versioningRepeats is how many creates of an existing key a round sends at once, so that they reach many servers.
	versioningRepeats = 32
	// versioningRounds bounds the time of a test, for which creates wait.
	versioningRounds = 2
)

// refusesWithVersioning tests the condition after a create was answered with a version id.
//
// A store's servers learn of versioning one by one, on S3 within 15 minutes, and a refusal does not show whether its
// server knew. So a round asks many of them, and then creates a new object. If that has a version id, versioning was
// enabled before and after the refusals, and the test is conclusive. Otherwise few servers know of it yet, or it is
// suspended again.
func (p *probe) refusesWithVersioning(ctx context.Context, newKey func() string) (conclusive bool, err error) {
	key := newKey()
	if _, err := p.createVersioned(ctx, key); err != nil {
		return false, err
	}
	var last string
	for range versioningRounds {
		if err := p.refusesAll(ctx, key); err != nil {
			return false, explainVersioning(err, true)
		}
		last = newKey()
		if versioned, err := p.createVersioned(ctx, last); versioned || err != nil {
			return versioned, err
		}
	}
	return false, p.createsDeletedKey(ctx, last)
}

// createVersioned makes sure that an object exists, and reports whether the answer had a version id.
func (p *probe) createVersioned(ctx context.Context, key string) (bool, error) {
	ctx, versions := watchVersionIDs(ctx)
	if err := p.createBounded(ctx, key, []byte(key)); err != nil && !errors.Is(err, fs.ErrExist) {
		return false, err
	}
	return versions.seen(), nil
}

// refusesAll expects a refusal for each of many concurrent creates of an existing key.
func (p *probe) refusesAll(ctx context.Context, key string) error {
	var accepted atomic.Int64
	var creates errgroup.Group
	for range versioningRepeats {
		creates.Go(func() error {
			err := p.createBounded(ctx, key, []byte(key))
			if errors.Is(err, fs.ErrExist) {
				return nil
			}
			if err == nil {
				accepted.Add(1)
			}
			return err
		})
	}
	err := creates.Wait()
	switch accepted.Load() {
	case 0:
		return err
	case 1: // anybody may delete the objects of a probe
		return errors.New("the object " + key + " was deleted or replaced during the test")
	}
	return errSecondCreate()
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
