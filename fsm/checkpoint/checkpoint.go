// Package checkpoint stores snapshots of the metadata in the bucket.
//
// A checkpoint lets the bucket describe itself, and it decides what may be deleted. The
// collection point is the second-newest checkpoint. The collector deletes only objects
// that are dead in it, so a recovery can start from either of the two newest.
//
// A node that finds an object missing calls [CheckFresh] before it concludes anything.
// docs/internals/format.md specifies the objects.
package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/wpd-io/wpd/fsm"
)

// Prefixes of the keys. The parts have a prefix of their own, so that listing the
// checkpoints takes one request however large they are.
const (
	Prefix      = "checkpoints/"
	PartsPrefix = "checkpoint-parts/"
)

// Store is the bucket. The contracts are those of segment.Store.
type Store interface {
	Create(ctx context.Context, key string, parts ...[]byte) error
	Reader
	List(ctx context.Context, prefix, after string) iter.Seq2[string, error]
}

// Reader is the part of a Store that reading one checkpoint needs.
type Reader interface {
	ReadRange(ctx context.Context, key string, offset, length int64) (data []byte, size int64, err error)
}

// ID names a state of the metadata, and the checkpoint of that state.
type ID struct {
	Incarnation uint64
	Index       uint64 // raft index of the last applied command
}

// Of returns the ID of a state.
func Of(s *fsm.State) ID { return ID{Incarnation: s.Cluster().Incarnation, Index: s.AppliedIndex()} }

// Compare orders IDs from older to newer.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Incarnation, o.Incarnation), cmp.Compare(id.Index, o.Index))
}

func (id ID) String() string { return fmt.Sprintf("%016x-%016x", id.Incarnation, id.Index) }

// Key is the key of the checkpoint's manifest. A checkpoint exists once its manifest does.
func (id ID) Key() string { return Prefix + id.String() }

// PartKey is the key of part n, counted from 0.
func (id ID) PartKey(n int) string { return fmt.Sprintf("%s%s-%016x", PartsPrefix, id, n) }

// ParseKey returns the checkpoint that a manifest or a part belongs to. It may be an interim one.
func ParseKey(key string) (id ID, ok bool) {
	key = strings.TrimPrefix(key, InterimPrefix)
	if rest, isPart := strings.CutPrefix(key, PartsPrefix); isPart {
		var n int
		_, err := fmt.Sscanf(rest, "%16x-%16x-%16x", &id.Incarnation, &id.Index, &n)
		return id, err == nil && id.PartKey(n) == key
	}
	_, err := fmt.Sscanf(key, Prefix+"%16x-%16x", &id.Incarnation, &id.Index)
	return id, err == nil && id.Key() == key
}

// List returns the checkpoints of the bucket, the oldest first.
func List(ctx context.Context, store Store) ([]ID, error) { return listAfter(ctx, store, "") }

func listAfter(ctx context.Context, store Store, after string) ([]ID, error) {
	var all []ID
	for key, err := range store.List(ctx, Prefix, after) {
		if err != nil {
			return nil, fmt.Errorf("list checkpoints: %w", err)
		}
		if id, ok := ParseKey(key); ok {
			all = append(all, id)
		}
	}
	return all, nil
}

// Point returns the collection point of a listing; false if there is none yet.
func Point(all []ID) (ID, bool) {
	if len(all) < 2 {
		return ID{}, false
	}
	return all[len(all)-2], true
}

// ErrStale means that objects which some metadata refer to may have been collected.
var ErrStale = errors.New("the metadata are older than the collection point")

// CheckFresh is the staleness check. A caller that saw a missing or unexpected object calls
// it afterwards, with the metadata that led it there. nil means that collection does not
// explain what it saw. On ErrStale it must discard the observation and catch up. It needs
// no leader.
func CheckFresh(ctx context.Context, store Store, used ID) error {
	newer, err := listAfter(ctx, store, used.Key())
	if err != nil {
		return err
	}
	if point, ok := Point(newer); ok {
		return fmt.Errorf("%w: they are at incarnation %d, raft index %d, and it is %s", ErrStale, used.Incarnation, used.Index, point.Key())
	}
	return nil
}
