package logservice

import (
	"math"

	"github.com/wpd-io/wpd/fragment"
)

// These requests say what a call does with the trash. The released methods of wal/api cannot gain parameters, so
// this module's own code calls their counterparts that take a request.

// Trim is the request of api.Service.Trim.
type Trim struct {
	Log    fragment.LogID
	Before fragment.LSN
	// Keep marks the trim as an operator's: the trash keeps the log as it was, and the trim is logged.
	Keep bool
}

// TrimByTime is the request of api.Retention.TrimBefore.
type TrimByTime struct {
	Log    fragment.LogID
	Before fragment.Micros
	Keep   bool // as in Trim
}

// Delete is the request of api.Service.Delete and api.Eraser.Erase.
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
