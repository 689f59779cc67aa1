package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
)

// partBytes keeps each part a single PUT.
const partBytes = 8 << 20

// manifest is the JSON object that completes a checkpoint. It holds no time and no node
// name, so two writers of one checkpoint write the same bytes.
type manifest struct {
	Version     int    `json:"version"`
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation"`
	Index       uint64 `json:"index"`
	Parts       []part `json:"parts"`
}

type part struct {
	Size     int64  `json:"size"`
	Checksum uint32 `json:"checksum"`
}

// Write stores a state as a checkpoint. Nothing else may use the state meanwhile. Writing
// the same state again succeeds.
func Write(ctx context.Context, store Store, s *fsm.State) (ID, error) {
	id := Of(s)
	if err := write(ctx, store, s, id); err != nil {
		return ID{}, fmt.Errorf("write checkpoint %s: %w", id, err)
	}
	return id, nil
}

func write(ctx context.Context, store Store, s *fsm.State, id ID) error {
	if err := s.Check(); err != nil { // no reader would accept it, and it would displace a checkpoint that is intact
		return fmt.Errorf("the metadata contradict themselves: %w", err)
	}
	w := &partWriter{create: func(n int, b []byte) error { return store.Create(ctx, id.PartKey(n), b) }}
	if err := s.Snapshot(w); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	m := manifest{
		Version: int(fsm.SnapshotVersion(s.Cluster().Feature)), Cluster: s.Cluster().ID.String(),
		Incarnation: id.Incarnation, Index: id.Index, Parts: w.parts,
	}
	b, err := m.encode()
	if err != nil {
		return err
	}
	return store.Create(ctx, id.Key(), b)
}

// encode refuses a manifest that no reader would accept, which takes over 12 GiB of metadata. The
// collector would count it as a checkpoint, and delete the readable ones.
func (m manifest) encode() ([]byte, error) {
	b, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	b = append(b, '\n')
	if len(b) > fragment.OwnBytesMax {
		return nil, fmt.Errorf("the manifest of its %d parts has %d bytes, the limit is %d: delete or trim logs", len(m.Parts), len(b), fragment.OwnBytesMax)
	}
	return b, nil
}

// Read returns the state of a checkpoint. known is that of fsm.Restore. Errors: fs.ErrNotExist if an object of it is
// missing, *fragment.CorruptError, *fragment.VersionError, or the store's.
func Read(ctx context.Context, store Reader, id ID, known *fsm.State) (*fsm.State, error) {
	// The manifest has no checksum, so its damage may show only in a part. The second read therefore begins with it.
	return checked.Twice(func() (*fsm.State, error) { return readOnce(ctx, store, id, known) })
}

func readOnce(ctx context.Context, store Reader, id ID, known *fsm.State) (*fsm.State, error) {
	m, err := readManifest(ctx, store, id)
	if err != nil {
		return nil, err
	}
	parts, stop := readAhead(ctx, len(m.Parts), func(ctx context.Context, n int) ([]byte, error) {
		return readPart(ctx, store, id.PartKey(n), m.Parts[n])
	})
	defer stop()
	s, err := fsm.Restore(parts, known)
	switch {
	case parts.err != nil:
		return nil, parts.err
	case err != nil:
		return nil, corrupt(id.Key(), "%v", err)
	case Of(s) != id || s.Cluster().ID.String() != m.Cluster:
		return nil, corrupt(id.Key(), "it holds checkpoint %s of cluster %s", Of(s), s.Cluster().ID)
	}
	return s, nil
}

func readManifest(ctx context.Context, store Reader, id ID) (m manifest, err error) {
	b, _, err := store.ReadRange(ctx, id.Key(), 0, fragment.OwnBytesMax)
	if err != nil {
		return m, errs.Object("read", id.Key(), err)
	}
	known := int(fsm.SnapshotVersion(fsm.FeatureLevel))
	switch err := json.Unmarshal(b, &m); {
	case err != nil:
		return m, corrupt(id.Key(), "%v", err)
	case m.Version > known:
		return m, fragment.At(&fragment.VersionError{What: "checkpoint", Have: uint64(m.Version), Know: uint64(known)}, id.Key(), 0)
	case m.Version < 1 || m.Version != int(fsm.SnapshotVersion(uint64(m.Version))) || m.Incarnation != id.Incarnation || m.Index != id.Index:
		return m, corrupt(id.Key(), "it says version %d, incarnation %d, raft index %d", m.Version, m.Incarnation, m.Index)
	}
	return m, nil
}

func corrupt(key, format string, args ...any) error {
	return &fragment.CorruptError{Object: key, Reason: fmt.Sprintf(format, args...)}
}

// Newest returns the state of the newest checkpoint or, if that one is damaged, of the
// collection point. Older checkpoints may refer to deleted objects and are never used.
// The state is nil if the bucket has no checkpoint. skipped says what is wrong with the
// newest one if the state is the older one's.
func Newest(ctx context.Context, store Store) (s *fsm.State, skipped, err error) {
	var before []ID
	var damage []error
	for {
		all, err := List(ctx, store)
		if err != nil || len(all) == 0 && before == nil {
			return nil, nil, err
		}
		// A collector may have replaced both since the last listing. If not, they are lost.
		if len(all) == 0 || slices.Equal(all, before) {
			return nil, nil, fmt.Errorf("no checkpoint can be read: %w", errors.Join(damage...))
		}
		before, damage = all, nil
		for _, id := range slices.Backward(all[max(len(all)-2, 0):]) {
			s, err := Read(ctx, store, id, nil)
			if err == nil {
				return s, errors.Join(damage...), nil
			}
			// A manifest has no checksum, so an unknown version may be damage too.
			if !errs.Has[*fragment.VersionError](err) && !errs.Damaged(err) {
				return nil, nil, err
			}
			damage = append(damage, err)
		}
	}
}
