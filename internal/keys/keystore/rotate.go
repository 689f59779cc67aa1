package keystore

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrConcurrent: another rotation was first. This one changed nothing.
var ErrConcurrent = errors.New("another rotation is under way, and this one changed nothing")

// ErrUnfinished: the new master key may work, and the old ones may still work too.
var ErrUnfinished = errors.New("the rotation is not finished")

// Rotate wraps the cluster key with a new master key. Unless keepOld is set, it then deletes all
// earlier wrappings. Running nodes hold the cluster key, and notice nothing.
//
// It deletes only wrappings that it listed before it added its own. So neither a crash nor
// rotations at the same time can leave the store without one.
func (s *Store) Rotate(ctx context.Context, to Master, keepOld bool) error {
	old, err := s.generations(ctx, s.ID())
	if err != nil {
		return err
	}
	next := uint64(1)
	if len(old) > 0 {
		next = old[len(old)-1] + 1
	}
	w, err := wrapClusterKey(ctx, s.cluster.Secret(), to)
	if err != nil {
		return err
	}
	if err = s.create(ctx, wrappingKey(s.ID(), next), encode(w)); errors.Is(err, errTaken) {
		return ErrConcurrent
	}
	for _, generation := range old {
		if err == nil && !keepOld {
			err = s.delete(ctx, wrappingKey(s.ID(), generation))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return nil
}

// MasterInfo describes a master key that opens the store.
type MasterInfo struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since"`
}

// Masters returns the master keys that open the store, oldest first.
func (s *Store) Masters(ctx context.Context) ([]MasterInfo, error) {
	all, err := s.wrappings(ctx, s.ID())
	var masters []MasterInfo
	for _, w := range all {
		if w.damage != nil {
			w.Master = "(" + w.damage.Error() + ")"
		}
		masters = append(masters, MasterInfo{w.Master, w.Created})
	}
	return masters, err
}
