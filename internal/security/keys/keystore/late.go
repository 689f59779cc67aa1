package keystore

import (
	"context"
	"errors"
	"maps"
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

const (
	// sweptNames is how many names sweeps list in sweepEvery. In a larger key store, the sweeps in between look only for
	// the keys that this node has erased within destroyedAge, which is when a late create is likely.
	sweptNames   = 20 * pageNames
	destroyedAge = time.Hour
)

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

// erasedButStored returns the keys that are stored although their erasure is recorded, and how many names it has listed.
func (o objects) erasedButStored(ctx context.Context) (ids []keys.ID, listed int, _ error) {
	erased, err := o.ids(ctx, erasedPrefix)
	if err != nil || len(erased) == 0 {
		return nil, 0, err
	}
	listed = len(erased)
	for id, err := range o.listIDs(ctx, keysPrefix) {
		if err != nil {
			return nil, 0, err
		}
		listed++
		if erased[id] {
			ids = append(ids, id)
		}
	}
	return ids, listed, nil
}

// erasedButStoredAmong is erasedButStored for some keys.
func (o objects) erasedButStoredAmong(ctx context.Context, ids []keys.ID) ([]keys.ID, error) {
	for _, prefix := range []string{keysPrefix, erasedPrefix} {
		if len(ids) == 0 {
			break
		}
		found, _, err := o.findIDs(ctx, prefix, ids)
		if err != nil {
			return nil, err
		}
		ids = slices.DeleteFunc(ids, func(id keys.ID) bool { return !found[id] })
	}
	return ids, nil
}

// Sweep deletes erased keys and replaced wrappings that are still stored, now and then periodically, until
// ctx ends. It does so only while the cluster owns the key store. The cache must be unlocked.
func (c *Cache) Sweep(ctx context.Context) {
	ahead := 0 // the names that sweeps have listed beyond sweptNames each
	for {
		listed, err := c.sweep(ctx, ahead == 0)
		if err == nil {
			ahead += listed
		} else if ctx.Err() == nil && !errors.Is(err, keys.ErrNotOwner) {
			c.log.Info("could not check that erased keys and replaced master keys are gone from the key store", "next_try_in", sweepEvery, "err", err)
		}
		ahead = max(0, ahead-sweptNames)
		if retry.Sleep(ctx, sweepEvery) != nil {
			return
		}
	}
}

// sweep looks at all keys, or at those that this node has erased lately.
func (c *Cache) sweep(ctx context.Context, all bool) (listed int, err error) {
	lately := c.destroyedLately()
	var erased []keys.ID
	if all {
		erased, listed, err = c.unlocked().erasedButStored(ctx)
	} else {
		erased, err = c.unlocked().erasedButStoredAmong(ctx, lately)
	}
	if err != nil {
		return 0, err
	}
	return listed, c.deleteAgain(ctx, erased)
}

// destroyedLately returns the keys of c.destroyed, and forgets the old ones.
func (c *Cache) destroyedLately() []keys.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.destroyed, func(_ keys.ID, at time.Time) bool { return time.Since(at) > destroyedAge })
	return slices.Collect(maps.Keys(c.destroyed))
}

// deleteAgain deletes some erased keys, and the replaced wrappings.
func (c *Cache) deleteAgain(ctx context.Context, erased []keys.ID) error {
	s := c.unlocked()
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
