// Package trash has the rules of the trash that the parts of a node share: what its items still need, how they are purged,
// and when a gap in time sends expired entries through it. It also says what the trash needs from the rest of the node.
// Package fsm keeps the items, and wal fills and empties the trash.
package trash

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// DefaultWindow is how long the trash of a new cluster keeps an item.
const DefaultWindow = 24 * time.Hour

// Node is what the trash needs from the rest of a node.
type Node struct {
	// Tails returns a tail of each log that includes all acknowledged entries. No transaction has its
	// commit markers on both sides of them.
	Tails func(context.Context, []*fsm.Log) ([]fragment.LSN, error)
	// Checkpoint writes the metadata to the bucket.
	Checkpoint func(context.Context) error
	Positions  Positions // nil: the node has no groups and cursors
	// HasGroups reports whether the cluster has ever had a consumer group. It is set if Positions is.
	HasGroups func() bool
	// AbortDeleted aborts a transaction that is open in a deleted log, unless it is decided. If it has committed, the
	// log's item gets that. nil: the node has no transactions.
	AbortDeleted func(context.Context, fragment.LogID, fragment.OpenTxn) (EndedTxn, error)
}

// Finisher finishes interrupted restores.
type Finisher interface {
	// FinishRestore finishes an item's interrupted restore, if it has one, and leaves the item. It must precede
	// a purge, because the restored logs take their producers, commits and positions from the item until then.
	FinishRestore(ctx context.Context, item *fsm.TrashItem) error
}

// EndedTxn is the outcome of Node.AbortDeleted.
type EndedTxn struct {
	ID      string // the transactional id; empty: it is not known any more
	Aborted bool   // false: it has committed, or its outcome is not known any more
	Forced  bool   // the call has ended it
}

// Positions carries the offsets of groups and the positions of cursors through the trash.
type Positions interface {
	// Keep is called after a command has added an item.
	Keep(ctx context.Context, item *fsm.TrashItem) error
	// Restore gives the positions to the logs that item.Restored names. It can be repeated.
	// The item is removed after it has succeeded.
	Restore(ctx context.Context, item *fsm.TrashItem) (RestoredPositions, error)
}

// RestoredPositions is the outcome of Positions.Restore.
type RestoredPositions struct {
	Groups, Cursors int
	Denied          int // groups that have offsets in the item, and that item.RestoredGroups leaves out
	Warnings        []string
}
