package logservice

import (
	"math"

	"github.com/wpd-io/wpd/fragment"
)

// Found is the answer of Lookup.
type Found struct {
	ID      fragment.LogID
	Journal bool // the log's settings ask for journals
}

// Listing selects up to Limit logs whose names start with Prefix and come after After.
//
// The page has all that was acknowledged before the call. For that the node asks the leader, and once each node that
// writes a log of the page. It sets TailUnconfirmed where that fails. An empty page without the leader is an error.
type Listing struct {
	Prefix, After string
	Limit         int  // 0: 1,000
	AllowStale    bool // answer with what the node knows
}

// Written selects the logs of a page that one node writes.
type Written struct {
	Prefix, After string
	UpTo          string // the page's last name
	Limit         int
}

// SnapshotListing selects the snapshots of a log.
type SnapshotListing struct {
	Log        fragment.LogID
	AllowStale bool // answer with what the node knows if no leader confirms that
}

// TrashListing selects the items whose names start with Prefix, and whose ids are above After.
type TrashListing struct {
	Prefix     string
	After      uint64
	AllowStale bool // as in SnapshotListing
}

// Commit is the request of CommitCursor.
type Commit struct {
	Log   fragment.LogID
	Name  string
	Epoch uint64
	Next  fragment.LSN
	// Incarnation is the one in which Next was read; 0: an unknown one. After a recovery, a commit must not move the
	// cursor past new entries that have taken the LSNs of lost ones.
	Incarnation uint64
}

// Trim is the request of Retention.Trim.
type Trim struct {
	Log    fragment.LogID
	Before fragment.LSN
	// Keep marks the trim as an operator's: the trash keeps the log as it was, and the trim is logged.
	Keep bool
}

// TrimByTime is the request of Retention.TrimByTime.
type TrimByTime struct {
	Log    fragment.LogID
	Before fragment.Micros
	Keep   bool // as in Trim
}

// Delete is the request of Catalog.Delete and Catalog.Erase.
type Delete struct {
	Log fragment.LogID
	// Owner names the token whose share of the trash the log takes, for a call that a node forwards.
	// The caller's own token takes precedence.
	Owner string
}

// Cycle is the request of a cycle of collection, or of its forecast. The zero value keeps the items of the trash
// that are within the window, even if the disk is full.
type Cycle struct {
	// PurgeThrough removes the items up to this id all the same. Those that came later have higher ids.
	PurgeThrough uint64
}

// EmptyingCycle spares no item of the trash.
var EmptyingCycle = Cycle{PurgeThrough: math.MaxUint64}

// KeepsTrash reports whether the cycle spares any item.
func (c Cycle) KeepsTrash() bool { return c != EmptyingCycle }
