package metalog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// InUse reports whether an incarnation has a record. It has from the first start of a stateless
// node on, because fences are never deleted. It costs one listing.
func InUse(ctx context.Context, store checkpoint.Store, incarnation uint64) (bool, error) {
	for key, err := range store.List(ctx, fmt.Sprintf("%s%016x-", Prefix, max(incarnation, 1)), "") {
		if err != nil {
			return false, fmt.Errorf("list the metadata records: %w", err)
		}
		if _, ok := ParseKey(key); ok {
			return true, nil
		}
	}
	return false, nil
}

// DamagedRecord returns what an error says about a missing or damaged record; nil if it is about none.
func DamagedRecord(err error) *fragment.CorruptError {
	damage, ok := errors.AsType[*fragment.CorruptError](err)
	if !ok || !strings.HasPrefix(damage.Object, Prefix) {
		return nil
	}
	return damage
}

// CheckReaches returns the error for a missing record if s, a result of Load, ends before a command of its
// incarnation that is known to have been committed before that call.
func CheckReaches(s *fsm.State, committed checkpoint.ID) error {
	next := after(s)
	if committed.Incarnation != next.Incarnation || committed.Index < next.Index {
		return nil
	}
	return missingIsCorrupt(next, fs.ErrNotExist)
}
