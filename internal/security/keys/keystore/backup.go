package keystore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys"
)

// ErrTarget: the place for a key store, or for a copy of one, holds something else.
var ErrTarget = errors.New("wrong place for keys")

// BackupReport says what Backup did to its target.
type BackupReport struct {
	Keys    int       `json:"keys"` // in the source
	Copied  int       `json:"copied"`
	Erased  int       `json:"erased"`            // keys that it deleted, because they are erased
	Damaged []keys.ID `json:"damaged,omitempty"` // keys of the source that cannot be unwrapped, and were not copied
	// KeptMasters are master keys that the source no longer has, and that still open the target,
	// because that is the key store which the cluster uses.
	KeptMasters []string `json:"kept_master_keys,omitempty"`
}

// Backup copies the store to an empty place, or brings an earlier copy up to date. It deletes
// from the target only erased keys, and wrappings that a rotation has removed. It copies
// neither of these back. So it also restores a key store from an older copy.
// It takes no master key away from the key store that the owner uses: a drill may have rotated the copy.
func (s *Store) Backup(ctx context.Context, to *blobstore.Bucket) (*BackupReport, error) {
	target := objects{to}
	if err := s.admit(ctx, target); err != nil {
		return nil, err
	}
	r := new(BackupReport)
	if err := s.copyWrappings(ctx, target, r); err != nil {
		return nil, err
	}
	if err := target.create(ctx, rootKey, encode(root{version, s.ID()})); err != nil {
		return nil, err
	}
	if err := s.copyKeys(ctx, target, r); err != nil {
		return nil, err
	}
	if err := s.copyLinks(ctx, target); err != nil {
		return nil, err
	}
	// This comes last, so that it covers keys that were erased during the copy.
	return r, s.copyErasures(ctx, target, r)
}

func (s *Store) admit(ctx context.Context, target objects) error {
	id, err := target.clusterKey(ctx)
	switch {
	case err != nil:
		return err
	case !id.IsZero() && id != s.ID():
		return fmt.Errorf("%w: %s holds another key store", ErrTarget, target.bucket.URL())
	}
	if err := target.checkNoBucket(ctx); err != nil {
		return err
	}
	return s.copyOwner(ctx, target, !id.IsZero())
}

func (s *Store) copyWrappings(ctx context.Context, target objects, r *BackupReport) error {
	mine, err := s.wrappings(ctx, s.ID())
	if err != nil {
		return err
	}
	theirs, err := target.wrappings(ctx, s.ID())
	if err != nil {
		return err
	}
	mine = slices.DeleteFunc(mine, func(w storedWrapping) bool { return w.damage != nil })
	if len(mine) == 0 {
		return fmt.Errorf("%w: %s has lost its cluster key", keys.ErrMissing, s.bucket.URL())
	}
	for _, w := range theirs {
		if w.generation < mine[0].generation && !w.ClusterKey.IsZero() && s.ring.find(w.ClusterKey) == nil {
			return fmt.Errorf("%w: %s has the cluster key %s, which %s lacks", ErrTarget, target.bucket.URL(), w.ClusterKey, s.bucket.URL())
		}
	}
	owner, err := target.owner(ctx)
	if err != nil {
		return err
	}
	if len(theirs) > 0 && theirs[0].generation > mine[len(mine)-1].generation && owner.uses(s.objects) {
		return fmt.Errorf("%w: %s was rotated on its own, so the cluster's master key would not open it", ErrTarget, target.bucket.URL())
	}
	for _, w := range mine {
		if len(theirs) > 0 && w.generation < theirs[0].generation {
			continue // the target was rotated later
		}
		err := target.create(ctx, wrappingKey(s.ID(), w.generation), encode(w.wrapping))
		if errors.Is(err, errTaken) {
			return fmt.Errorf("%w: %s was rotated on its own, or is damaged: %w", ErrTarget, target.bucket.URL(), err)
		}
		if err != nil {
			return err
		}
	}
	keepMasters := owner.uses(target) && !owner.uses(s.objects)
	hasOlder := len(theirs) > 0 && theirs[0].generation < mine[0].generation
	if hasOlder && !keepMasters {
		if err := target.markReplacing(ctx, &mine[0].wrapping); err != nil {
			return err
		}
	}
	for _, w := range theirs {
		if w.generation >= mine[0].generation {
			break
		}
		if w.damage == nil && keepMasters {
			r.KeptMasters = append(r.KeptMasters, w.Master)
			continue
		}
		if err := target.delete(ctx, wrappingKey(s.ID(), w.generation)); err != nil {
			return err
		}
	}
	return target.deleteReplaced(ctx, s.ID())
}

// copyKeys checks both sides, and so replaces a key that is damaged in the target.
func (s *Store) copyKeys(ctx context.Context, target objects, r *BackupReport) error {
	mine, err := s.ids(ctx, keysPrefix)
	if err != nil {
		return err
	}
	theirs, err := target.ids(ctx, keysPrefix)
	if err != nil {
		return err
	}
	for _, o := range []objects{s.objects, target} {
		erased, err := o.ids(ctx, erasedPrefix)
		if err != nil {
			return err
		}
		for id := range erased {
			delete(mine, id)
		}
	}
	r.Keys = len(mine)
	copyOf := &Store{objects: target, ring: s.ring, writing: s.writing}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for id := range mine {
		g.Go(func() error {
			copied, err := s.copyKey(ctx, copyOf, id, theirs[id])
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errors.Is(err, errDamaged):
				r.Damaged = append(r.Damaged, id)
			case errors.Is(err, keys.ErrErased):
			case err != nil:
				return err
			case copied:
				r.Copied++
			}
			return nil
		})
	}
	return g.Wait()
}

func (s *Store) copyKey(ctx context.Context, target *Store, id keys.ID, there bool) (copied bool, _ error) {
	_, stored, err := s.get(ctx, id)
	if err != nil {
		return false, err
	}
	name := keysPrefix + id.String()
	if there {
		if _, err := target.Get(ctx, id); !errors.Is(err, errDamaged) {
			return false, err
		}
		if err := target.delete(ctx, name); err != nil {
			return false, err
		}
	}
	return true, target.create(ctx, name, encode(stored))
}

func (s *Store) copyErasures(ctx context.Context, target objects, r *BackupReport) error {
	erased, err := s.ids(ctx, erasedPrefix)
	if err != nil {
		return err
	}
	recorded, err := target.ids(ctx, erasedPrefix)
	if err != nil {
		return err
	}
	stored, err := target.ids(ctx, keysPrefix)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for id := range erased {
		if stored[id] {
			r.Erased++
		}
		if stored[id] || !recorded[id] {
			g.Go(func() error { return target.erase(ctx, id) })
		}
	}
	return g.Wait()
}
