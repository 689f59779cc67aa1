package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// ListWithParts is List with the checkpoints of which only parts are left.
func ListWithParts(ctx context.Context, store Store) ([]ID, error) {
	all, err := List(ctx, store)
	if err != nil {
		return nil, err
	}
	for key, err := range store.List(ctx, PartsPrefix, "") {
		if err != nil {
			return nil, fmt.Errorf("list the parts of checkpoints: %w", err)
		}
		if id, ok := ParseKey(key); ok {
			all = append(all, id)
		}
	}
	slices.SortFunc(all, ID.Compare)
	return slices.Compact(all), nil
}

// ReadParts is Read without the manifest, for a recovery. The snapshot has checksums and an end of its own, and
// only committed metadata are ever written. Errors: *fragment.CorruptError, or the store's.
func ReadParts(ctx context.Context, store Reader, id ID) (*fsm.State, error) {
	parts := &partReader{count: -1, read: func(n int) ([]byte, error) {
		b, _, err := store.ReadRange(ctx, id.PartKey(n), 0, partBytes)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil, io.EOF
		case err != nil:
			return nil, errs.Object("read", id.PartKey(n), err)
		}
		return b, nil
	}}
	s, err := fsm.RestorePacked(parts)
	switch {
	case parts.err != nil && parts.err != io.EOF:
		return nil, parts.err
	case err != nil:
		return nil, corrupt(id.Key(), "%v", err)
	case Of(s) != id:
		return nil, corrupt(id.Key(), "its parts hold checkpoint %s", Of(s))
	}
	return s, nil
}
