package keystore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// ErrConcurrent: another rotation was first. This one changed nothing.
var ErrConcurrent = errors.New("another rotation is under way, and this one changed nothing")

// ErrUnfinished: the new master key may work, and the old ones may still work too.
var ErrUnfinished = errors.New("the rotation is not finished")

// Rotate wraps the cluster keys with a new master key. Unless keepOld is set, it then deletes all
// earlier wrappings. Running nodes hold the cluster keys, and notice nothing.
//
// Its own wrapping holds the cluster keys of all that it listed, and it deletes only those with a lower
// number. So neither a crash nor rotations at the same time can lose a cluster key.
func (s *Store) Rotate(ctx context.Context, to Master, keepOld bool) error {
	ring, old, err := s.beginRotation(ctx, to)
	if err != nil {
		return err
	}
	added, err := s.addWrapping(ctx, ring, to, old)
	if err != nil || keepOld {
		return err
	}
	return s.replaceWrappings(ctx, added)
}

// Deliver gives a new cluster key to every running node, through Cache.AddClusterKey. seal
// encrypts it for a node's Cache.PublicKey.
type Deliver func(ctx context.Context, seal func(publicKey []byte) ([]byte, error), write bool) error

// RotateDataKeys is Rotate, and also adds a cluster key that only the new master key opens. That
// gives the key of every log a new version. All nodes get the key before any is told to write with
// it, so each can read what the others write.
func (s *Store) RotateDataKeys(ctx context.Context, to Master, deliver Deliver) error {
	ring, old, err := s.beginRotation(ctx, to)
	if err != nil {
		return err
	}
	ring = ring.extend()
	added, err := s.addWrapping(ctx, ring, to, old)
	if err != nil {
		return err
	}
	// If other rotations have freed its number, the wrapping is not the newest, and they would delete it.
	all, err := s.wrappings(ctx, s.ID())
	if err == nil && (len(all) == 0 || all[len(all)-1].ClusterKey != ring.newest().ID()) {
		err = errors.New("another rotation ran at the same time")
	}
	seal := func(publicKey []byte) ([]byte, error) { return sealFor(publicKey, ring.newest()) }
	if err == nil {
		err = deliver(ctx, seal, false)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	if err := s.replaceWrappings(ctx, added); err != nil {
		return err
	}
	// This round also reaches a node that has started with the old master key since the first.
	if err := deliver(ctx, seal, true); err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return nil
}

// beginRotation returns all cluster keys, and the wrappings that a rotation replaces.
func (s *Store) beginRotation(ctx context.Context, to Master) (ring, []storedWrapping, error) {
	if err := to.checkExists(ctx); err != nil {
		return nil, nil, err
	}
	old, err := s.wrappings(ctx, s.ID())
	if err != nil {
		return nil, nil, err
	}
	all := s.ring
	for _, w := range slices.Backward(old) {
		if errors.Is(w.damage, errNewer) {
			return nil, nil, w.damage
		}
		if w.damage != nil || w.ClusterKey.IsZero() || all.find(w.ClusterKey) != nil {
			continue
		}
		// An interrupted rotation has added a cluster key, which the old master key does not open.
		secret, err := to.unwrap(ctx, &w.wrapping)
		if err == nil {
			all, err = w.open(secret, s.ID())
		}
		if err == nil && all.find(s.ring.newest().ID()) == nil {
			err = errors.New("it lacks a cluster key of another wrapping")
		}
		if err != nil {
			return nil, nil, fmt.Errorf("only %s opens the newest cluster key, so the rotation needs that master key: %w", w.Master, err)
		}
	}
	return all, old, nil
}

func (s *Store) addWrapping(ctx context.Context, r ring, to Master, old []storedWrapping) (*wrapping, error) {
	next := uint64(1)
	if len(old) > 0 {
		next = old[len(old)-1].generation + 1
	}
	w, err := r.wrap(ctx, to)
	if err != nil {
		return nil, err
	}
	switch err = s.create(ctx, wrappingKey(s.ID(), next), encode(w)); {
	case errors.Is(err, errTaken):
		return nil, ErrConcurrent
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	current, err := s.wrappings(ctx, s.ID())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	if len(current) > 0 && current[0].generation > next { // other rotations had freed the number
		return nil, errors.Join(ErrConcurrent, s.deleteReplaced(ctx, s.ID()))
	}
	return w, nil
}

// replaceWrappings ends all wrappings before w.
func (s *Store) replaceWrappings(ctx context.Context, w *wrapping) error {
	err := s.markReplacing(ctx, w)
	if err == nil {
		err = s.deleteReplaced(ctx, s.ID())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnfinished, err)
	}
	return nil
}

// MasterInfo describes a master key that opens the store.
type MasterInfo struct {
	Name string `json:"name"`
	// Version is the key service's version of the key that the store needs; for AWS, the key's ARN.
	Version string    `json:"version,omitempty"`
	Since   time.Time `json:"since"`
}

// String returns the name, with the version unless the name ends in it.
func (m MasterInfo) String() string {
	if m.Version == "" || strings.HasSuffix(m.Name, "/"+m.Version) {
		return m.Name
	}
	return m.Name + " (version " + m.Version + ")"
}

// Masters returns the master keys that open the store, oldest first.
func (s *Store) Masters(ctx context.Context) ([]MasterInfo, error) {
	all, err := s.wrappings(ctx, s.ID())
	var masters []MasterInfo
	for _, w := range all {
		if w.damage != nil {
			w.Master = "(" + w.damage.Error() + ")"
		}
		masters = append(masters, MasterInfo{w.Master, w.masterVersion(), w.Created})
	}
	return masters, err
}

// ClusterKeys returns the ids of the cluster keys that the master key has opened, oldest first.
func (s *Store) ClusterKeys() (ids []keys.ID) {
	for _, k := range s.ring {
		ids = append(ids, k.ID())
	}
	return ids
}
