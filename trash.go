package wpd

import (
	"context"
	"iter"
	"time"

	"github.com/wpd-io/wpd/internal/contract/trash/trashcall"
	"github.com/wpd-io/wpd/wal/api"
)

// The types of the trash, which keeps a log or topic as it was before a deletion, a tighter retention, the
// start of compaction by key, or a trim by the command or the console. [Log.Trim] does not fill it.
//
// A server of a release without a trash answers all its calls with ErrInvalid.
type (
	// TrashItem is a log or topic as it was before a change.
	//
	// Its definition:
	//
	//	type TrashItem struct {
	//		ID         uint64 // a later item has a higher one
	//		Name       string // of the log or topic; after the trim of a partition, of that partition
	//		Partitions int
	//		Reason     TrashReason
	//		By         string    // the token that made the change; empty for the root token, and without tokens
	//		Time       time.Time // of the change
	//		Expires    time.Time // by the present window; the next cycle of collection after it removes the item
	//		Config     LogConfig // before the change
	//		// RestoredAs is set if a restore has created its logs, but has not finished. The same restore finishes it.
	//		RestoredAs string
	//		// MayRestore and MayPurge say that the caller has the permission read, or delete, on Name. A restore also needs
	//		// create on the new name.
	//		MayRestore, MayPurge bool
	//	}
	TrashItem = api.TrashItem
	// TrashReason says which change a TrashItem was kept from.
	//
	// Its definition:
	//
	//	type TrashReason string
	TrashReason = api.TrashReason
	// TrashRestore says which item to restore, and under which name.
	//
	// Its definition:
	//
	//	type TrashRestore struct {
	//		Name string
	//		ID   uint64 // which item of that name; 0: the newest
	//		As   string // the new name; empty: Name
	//	}
	TrashRestore = api.TrashRestore
	// TrashRestored is the outcome of [Client.RestoreTrash].
	//
	// Its definition:
	//
	//	type TrashRestored struct {
	//		Item     TrashItem
	//		Name     string
	//		Tails    []LSN    // by partition: the LSN of the next entry
	//		Groups   int      // that have their offsets back
	//		Cursors  int      // likewise
	//		Warnings []string // what is not as it was
	//	}
	TrashRestored = api.TrashRestored
)

// The reasons for a TrashItem.
const (
	TrashDeleted    = api.TrashDeleted
	TrashTrimmed    = api.TrashTrimmed
	TrashRetention  = api.TrashRetention  // a limit was set or lowered
	TrashCompaction = api.TrashCompaction // compaction by key was turned on
)

// Trash lists the items of the trash whose names start with prefix, the oldest first. It leaves out
// those on whose names the caller has no permission, and ends after an error.
func (c *Client) Trash(ctx context.Context, prefix string) iter.Seq2[TrashItem, error] {
	return pages(func(after uint64) ([]TrashItem, error) {
		trash, err := serviceAs[api.Trash](c)
		if err != nil {
			return nil, err
		}
		return trash.ListTrash(ctx, prefix, after)
	}, func(item TrashItem) uint64 { return item.ID })
}

// RestoreTrash makes a log or topic of an item, with its LSNs, times, settings, and the positions of its
// groups and cursors. No entry is copied, and the item leaves the trash. The result is a fork with a new id,
// so handles of the old log do not lead to it. It needs the permissions read on the old name and create on
// the new one. After ErrUncertain, the same call finishes it. Errors: ErrNotFound, ErrExists (the name is
// taken), ErrInvalid, *LimitError.
func (c *Client) RestoreTrash(ctx context.Context, r TrashRestore) (TrashRestored, error) {
	trash, err := serviceAs[api.Trash](c)
	if err != nil {
		return TrashRestored{}, err
	}
	return trash.RestoreTrash(ctx, r)
}

// PurgeTrash removes the item with that name and id for good, or all items of that name if id is 0.
// It returns their number, and needs the permission delete on the name. Errors: ErrNotFound.
func (c *Client) PurgeTrash(ctx context.Context, name string, id uint64) (int, error) {
	trash, err := serviceAs[api.Trash](c)
	if err != nil {
		return 0, err
	}
	return trash.PurgeTrash(ctx, name, id)
}

// EmptyTrash removes all items for good, and returns their number. It needs the permission admin.
func (c *Client) EmptyTrash(ctx context.Context) (int, error) {
	trash, err := serviceAs[api.Trash](c)
	if err != nil {
		return 0, err
	}
	return trash.EmptyTrash(ctx)
}

// TrashWindow returns how long the trash keeps an item. 0 means that the trash is off.
func (c *Client) TrashWindow(ctx context.Context) (time.Duration, error) {
	trash, err := serviceAs[api.Trash](c)
	if err != nil {
		return 0, err
	}
	return trash.TrashWindow(ctx)
}

// SetTrashWindow sets how long the trash keeps an item: from a second to 365 days, or 0 to turn the trash
// off. It also applies to the items that the trash has, so a shorter window can expire some. It needs the
// permission admin. Errors: ErrInvalid, *LevelError.
func (c *Client) SetTrashWindow(ctx context.Context, window time.Duration) error {
	trash, err := serviceAs[api.Trash](c)
	if err != nil {
		return err
	}
	return trash.SetTrashWindow(ctx, window)
}

// A trim that the trash keeps, and a cycle that purges only some items, are for this module's commands.
func init() {
	trashcall.TrimAndKeep = func(ctx context.Context, log any, before LSN) error {
		l := log.(*Log)
		if err := l.client.check(); err != nil {
			return err
		}
		return trashcall.LogsOf(l.client.service).TrimLog(ctx, trashcall.Trim{Log: l.id, Before: before, Keep: true})
	}
	trashcall.CollectorOfClient = func(client any) (trashcall.Collector, error) {
		collector, err := client.(*Client).collector()
		if err != nil {
			return nil, err
		}
		return trashcall.CollectorOf(collector), nil
	}
}
