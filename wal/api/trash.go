package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// TrashReason says which change put a TrashItem in the trash.
type TrashReason string

// The reasons for an item.
const (
	TrashDeleted    TrashReason = "deleted"
	TrashTrimmed    TrashReason = "trimmed"
	TrashRetention  TrashReason = "retention"  // a limit was set or lowered
	TrashCompaction TrashReason = "compaction" // compaction by key was turned on
)

// TrashItem is a log or topic as it was before a change.
type TrashItem struct {
	ID         uint64 // a later item has a higher one
	Name       string // of the log or topic; after the trim of a partition, of that partition
	Partitions int
	Reason     TrashReason
	By         string    // the token that made the change; empty for the root token, and without tokens
	Time       time.Time // of the change
	Expires    time.Time // under the current window; the first collection cycle after this time removes the item
	Config     LogConfig // before the change
	// RestoredAs is set if a restore has created its logs, but has not finished. Repeating the restore
	// finishes it.
	RestoredAs string
	// MayRestore and MayPurge say that the caller has the read and the delete permission on Name, respectively. A
	// restore also needs the create permission on the new name.
	MayRestore, MayPurge bool
}

// TrashRestore says which item to restore.
type TrashRestore struct {
	Name string
	ID   uint64 // which item of that name; 0: the newest
	As   string // the new name; empty: Name
}

// TrashRestored is the outcome of a restore.
type TrashRestored struct {
	Item     TrashItem
	Name     string
	Tails    []fragment.LSN // by partition: the LSN of the next entry
	Groups   int            // how many groups had their offsets restored
	Cursors  int            // likewise
	Warnings []string       // what differs from the original
}
