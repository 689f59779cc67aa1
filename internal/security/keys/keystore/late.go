package keystore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// A store may carry out a create long after the caller has repeated it, and so bring a deleted object back.
// Each deletion of a key or a wrapping therefore follows a record that is never deleted. Readers
// ignore an object that has such a record, and the owner's nodes delete it again.

// sweepEvery bounds how long such an object stays. A sweep lists all keys, so it is rarer than an audit.
const sweepEvery = 10 * time.Minute

// id tells a wrapping from all others. Its number does not, because a restored store can use that again.
func (w *wrapping) id() keys.ID { return fingerprint(w.Wrapped) }

// markReplacing records that w replaces all wrappings with a lower number. The record counts only while
// w is stored, so a store that has lost w can be restored from an older copy.
func (o objects) markReplacing(ctx context.Context, w *wrapping) error {
	return o.mark(ctx, replacesPrefix+w.id().String())
}

// wrappings reads the wrappings of a cluster key that are not replaced, oldest first.
func (o objects) wrappings(ctx context.Context, id keys.ID) ([]storedWrapping, error) {
	_, current, err := o.splitWrappings(ctx, id)
	return current, err
}

func (o objects) splitWrappings(ctx context.Context, id keys.ID) (replaced, current []storedWrapping, _ error) {
	all, err := o.storedWrappings(ctx, id)
	if err != nil || len(all) < 2 {
		return nil, all, err
	}
	bounded, cancel := operationContext(ctx)
	defer cancel()
	replacing, err := o.ids(bounded, replacesPrefix)
	if err != nil {
		return nil, nil, err
	}
	for i, w := range slices.Backward(all) {
		if w.damage == nil && replacing[w.id()] {
			return all[:i], all[i:], nil
		}
	}
	return nil, all, nil
}

// deleteReplaced deletes the replaced wrappings of a cluster key.
func (o objects) deleteReplaced(ctx context.Context, id keys.ID) error {
	replaced, _, err := o.splitWrappings(ctx, id)
	if err != nil {
		return err
	}
	for _, w := range replaced {
		if err := o.delete(ctx, wrappingKey(id, w.generation)); err != nil {
			return err
		}
	}
	return nil
}

// erasedButStored returns the keys that are stored although their erasure is recorded.
func (o objects) erasedButStored(ctx context.Context) (ids []keys.ID, _ error) {
	erased, err := o.ids(ctx, erasedPrefix)
	if err != nil || len(erased) == 0 {
		return nil, err
	}
	stored, err := o.ids(ctx, keysPrefix)
	for id := range stored {
		if erased[id] {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// Sweep deletes erased keys and replaced wrappings that are still stored, now and then periodically, until
// ctx ends. It does so only while the cluster owns the key store. The cache must be unlocked.
func (c *Cache) Sweep(ctx context.Context) {
	for {
		err := c.sweep(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, keys.ErrNotOwner) {
			c.log.Info("could not check that erased keys and replaced master keys are gone from the key store", "next_try_in", sweepEvery, "err", err)
		}
		if retry.Sleep(ctx, sweepEvery) != nil {
			return
		}
	}
}

func (c *Cache) sweep(ctx context.Context) error {
	s := c.unlocked()
	erased, err := s.erasedButStored(ctx)
	if err != nil {
		return err
	}
	replacing, err := s.ids(ctx, replacesPrefix)
	if err != nil || len(erased)+len(replacing) == 0 {
		return err
	}
	if err := c.CheckOwner(ctx); err != nil {
		return err
	}
	for _, id := range erased {
		if err := s.Destroy(ctx, id); err != nil {
			return err
		}
		c.log.Info("deleted an erased key that was still in the key store", "key", id.String())
	}
	return s.deleteReplaced(ctx, s.ID())
}
