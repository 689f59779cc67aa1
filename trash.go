package wpd

import (
	"context"
	"iter"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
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
	//		Expires    time.Time // under the current window; the first collection cycle after this time removes the item
	//		Config     LogConfig // before the change
	//		// RestoredAs is set if a restore has created its logs, but has not finished. Repeating the restore
	//		// finishes it.
	//		RestoredAs string
	//		// MayRestore and MayPurge say that the caller has the read and the delete permission on Name, respectively. A
	//		// restore also needs the create permission on the new name.
	//		MayRestore, MayPurge bool
	//	}
	TrashItem = api.TrashItem
	// TrashReason says which change put a TrashItem in the trash.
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
	//		Groups   int      // how many groups had their offsets restored
	//		Cursors  int      // likewise
	//		Warnings []string // what differs from the original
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

// Trash lists the items of the trash whose names start with prefix, the oldest first. It omits an
// item if the caller has no permission on its name, and ends after an error, such as ErrUnavailable if no leader
// confirms the list.
func (c *Client) Trash(ctx context.Context, prefix string) iter.Seq2[TrashItem, error] {
	return c.listTrash(ctx, logservice.TrashListing{Prefix: prefix})
}

// KnownTrash is Trash with what the node knows, as AllowStale is for a read.
func (c *Client) KnownTrash(ctx context.Context, prefix string) iter.Seq2[TrashItem, error] {
	return c.listTrash(ctx, logservice.TrashListing{Prefix: prefix, AllowStale: true})
}

func (c *Client) listTrash(ctx context.Context, r logservice.TrashListing) iter.Seq2[TrashItem, error] {
	return pages(func(after uint64) ([]TrashItem, error) {
		if err := c.check(); err != nil {
			return nil, err
		}
		page := r
		page.After = after
		return c.service.ListTrash(ctx, page)
	}, func(item TrashItem) uint64 { return item.ID })
}

// RestoreTrash restores a log or topic from a trash item, with its LSNs, times, settings, and the positions
// of its groups and cursors. No entry is copied, and the item leaves the trash. The result is a fork with a
// new id, so handles of the old log do not refer to it. It needs the read permission on the old name and the
// create permission on the new one. After ErrUncertain, repeat the call to finish the restore. Errors:
// ErrNotFound, ErrExists (the name is taken), ErrInvalid, *LimitError.
func (c *Client) RestoreTrash(ctx context.Context, r TrashRestore) (TrashRestored, error) {
	if err := c.check(); err != nil {
		return TrashRestored{}, err
	}
	return c.service.RestoreTrash(ctx, r)
}

// PurgeTrash permanently removes the item with that name and id, or all items with that name if id
// is 0. It returns how many it removed, and needs the delete permission on the name. Errors:
// ErrNotFound.
func (c *Client) PurgeTrash(ctx context.Context, name string, id uint64) (int, error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	return c.service.PurgeTrash(ctx, name, id)
}

// EmptyTrash permanently removes all items from the trash, and returns how many it removed. It
// needs the admin permission.
func (c *Client) EmptyTrash(ctx context.Context) (int, error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	return c.service.EmptyTrash(ctx)
}

// TrashWindow returns how long the trash keeps an item. 0 means that the trash is off.
func (c *Client) TrashWindow(ctx context.Context) (time.Duration, error) {
	if err := c.check(); err != nil {
		return 0, err
	}
	return c.service.TrashWindow(ctx)
}

// SetTrashWindow sets how long the trash keeps an item: from a second to 365 days, or 0 to turn the trash
// off. It also applies to items already in the trash, so a shorter window can expire some. It needs the
// admin permission. Errors: ErrInvalid.
func (c *Client) SetTrashWindow(ctx context.Context, window time.Duration) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.service.SetTrashWindow(ctx, window)
}
