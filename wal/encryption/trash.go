package encryption

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/trash"
)

// ForRestore returns the id of a new key for logs that come back from the trash, or nil if they keep the item's.
// They need one while another log has that key or the item stays, and if they were not encrypted but all new logs must be.
func (k *Keys) ForRestore(ctx context.Context, item *fsm.TrashItem, name string, itemStays bool) ([]byte, error) {
	old := item.Logs[0].Config.Key
	needed := k.Default
	if !old.IsZero() {
		k.Meta.View(func(s *fsm.State) { needed = itemStays || s.HasKey(old) })
	}
	if !needed {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	id, err := k.create(ctx, name, item.Keys())
	if err != nil {
		return nil, Error(name, err)
	}
	return id[:], nil
}

// purgeTrash removes the items that need a key which is about to be destroyed. It leaves them if a log
// needs the key too, or if the store would refuse.
func (k *Keys) purgeTrash(ctx context.Context, id fragment.KeyID) error {
	var items []*fsm.TrashItem
	k.Meta.View(func(s *fsm.State) {
		for item := range s.Trash() {
			if slices.Contains(item.Keys(), id) {
				items = append(items, item)
			}
		}
	})
	isUsersLog := func(l *fsm.Log) bool { return !fsm.Internal(l.Name) } // a base goes with the item that needs it
	if len(items) == 0 || k.user(id, isUsersLog) != nil {
		return nil
	}
	if err := k.checkOwner(ctx); err != nil {
		return Error(items[0].Name(), err)
	}
	if _, err := trash.Purge(ctx, k.Meta, k.Meta.Logger, items, "its key is erased"); err != nil {
		return fmt.Errorf("%w: remove the logs that need the key %s from the trash: %v", api.ErrUnavailable, id, metadata.Refusal(err))
	}
	return nil
}
