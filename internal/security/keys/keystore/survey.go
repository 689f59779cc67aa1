package keystore

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// parallel is how many requests a pass over many keys has in flight.
const parallel = 16

// The states of a key.
const (
	StateOK      = "ok"
	StateMissing = "missing"
	StateDamaged = "damaged" // it is stored, and cannot be unwrapped
	StateErased  = "erased"
	StateErasing = "erasing" // the key is erased, but still stored: see Cache.Sweep
)

// KeyInfo describes a key, without its secret.
type KeyInfo struct {
	ID      keys.ID   `json:"id"`
	State   string    `json:"state"`
	Log     string    `json:"created_for,omitempty"`
	Created time.Time `json:"created,omitzero"`
}

// Survey tries to unwrap every stored key, and the needed ones. The result is sorted by id.
func (s *Store) Survey(ctx context.Context, needed []keys.ID) ([]KeyInfo, error) {
	erased, err := s.ids(ctx, erasedPrefix)
	if err != nil {
		return nil, err
	}
	all, err := s.ids(ctx, keysPrefix)
	if err != nil {
		return nil, err
	}
	for _, id := range needed {
		all[id] = true
	}
	ids := slices.SortedFunc(maps.Keys(all), func(a, b keys.ID) int { return bytes.Compare(a[:], b[:]) })
	infos := make([]KeyInfo, len(ids))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, id := range ids {
		g.Go(func() (err error) {
			if infos[i], err = s.Describe(ctx, id); erased[id] && infos[i].State != StateErased {
				infos[i].State = StateErasing
			}
			return err
		})
	}
	return infos, g.Wait()
}

// Describe tries to unwrap one key.
func (s *Store) Describe(ctx context.Context, id keys.ID) (KeyInfo, error) {
	_, stored, err := s.get(ctx, id)
	info := KeyInfo{ID: id, State: StateOK, Log: stored.Log, Created: stored.Created}
	switch {
	case errors.Is(err, keys.ErrErased):
		info.State = StateErased
	case errors.Is(err, errDamaged):
		info.State = StateDamaged
	case errors.Is(err, keys.ErrMissing):
		info.State = StateMissing
	case err != nil:
		return info, err
	}
	return info, nil
}
