package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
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
// only committed metadata are ever written. Errors: *fragment.CorruptError, *fragment.VersionError, or the store's.
func ReadParts(ctx context.Context, store Reader, id ID) (*fsm.State, error) {
	return checked.Twice(func() (*fsm.State, error) { return readPartsOnce(ctx, store, id) })
}

func readPartsOnce(ctx context.Context, store Reader, id ID) (*fsm.State, error) {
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
	s, err := fsm.Restore(parts, nil)
	version, otherFormat := errors.AsType[*fsm.VersionError](err)
	switch {
	case parts.err != nil && parts.err != io.EOF:
		return nil, parts.err
	case otherFormat && version.Have > version.Known:
		return nil, newerParts(ctx, store, id, version)
	case err != nil:
		return nil, corrupt(id.Key(), "%v", err)
	case Of(s) != id:
		return nil, corrupt(id.Key(), "its parts hold checkpoint %s", Of(s))
	}
	return s, nil
}

// newerParts returns the error for parts that name a newer format. Only an intact manifest shows that to be damage.
func newerParts(ctx context.Context, store Reader, id ID, version *fsm.VersionError) error {
	switch _, err := readManifest(ctx, store, id); {
	case err == nil:
		return corrupt(id.Key(), "%v", version)
	case !errs.Damaged(err):
		return err
	}
	return fragment.At(&fragment.VersionError{What: "checkpoint", Have: uint64(version.Have), Know: uint64(version.Known)}, id.PartKey(0), 0)
}

// CheckFormat returns a *fragment.VersionError if the manifest or the parts of one of the two newest checkpoints name a
// newer format, unless the other of the two is intact. A recovery must not take such a checkpoint for a damaged one.
func CheckFormat(ctx context.Context, store Store) error {
	all, err := ListWithParts(ctx, store)
	if err != nil {
		return err
	}
	for _, id := range all[max(len(all)-2, 0):] {
		_, ofManifest := readManifest(ctx, store, id)
		if ofManifest == nil {
			continue
		}
		_, ofParts := ReadParts(ctx, store, id)
		switch {
		case ofParts == nil:
		case !errs.Damaged(ofParts):
			return ofParts
		case !errs.Damaged(ofManifest):
			return ofManifest
		}
	}
	return nil
}
