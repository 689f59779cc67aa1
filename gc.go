package wpd

import (
	"context"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// ErrGCPaused is returned when a cycle is requested while garbage collection is paused. Nothing was
// done.
var ErrGCPaused = api.ErrGCPaused

// The types of garbage collection and of [Client.Usage].
type (
	// GCStatus is the state of garbage collection in a cluster.
	//
	// Its definition:
	//
	//	type GCStatus struct {
	//		// Paused says that no cycle runs until collection is resumed.
	//		Paused bool
	//		// RetentionPaused counts the logs that have RecoveryHold.
	//		RetentionPaused uint64
	//		// Pending reports whether the next cycles may have something to delete, because the metadata
	//		// have changed since the checkpoint that collection last worked from.
	//		Pending bool
	//		// Collected is when the last collection ended; zero if none has.
	//		Collected time.Time
	//		// DeletedObjects and DeletedBytes count what all collections have deleted.
	//		DeletedObjects, DeletedBytes uint64
	//		// Checkpoints are the keys of the metadata checkpoints in the bucket, the oldest first.
	//		Checkpoints []string
	//		Nodes       []GCNode // by name
	//		// TrashItems counts the items of the trash. TrashWindow is how long it keeps one; 0: it is off.
	//		TrashItems  uint64
	//		TrashWindow time.Duration
	//	}
	GCStatus = api.GCStatus
	// GCNode is one node's part of a GCStatus.
	//
	// Its definition:
	//
	//	type GCNode struct {
	//		Name string
	//		// Unreachable says why the node did not answer. If it is set, the rest is zero.
	//		Unreachable string
	//		Running     bool   // a cycle or a cleaning runs on the node
	//		LastError   string // why its last cycle, cleaning or checkpoint failed; empty if none did
	//		// BucketFull says that the node can write no entries, because the bucket's disk is full.
	//		BucketFull bool
	//		// Requests is the node's recent rate of requests to the bucket.
	//		Requests RequestRates
	//	}
	GCNode = api.GCNode
	// GCReport says what a cycle did.
	//
	// Its definition:
	//
	//	type GCReport struct {
	//		TrimmedLogs   uint64 // by retention
	//		Compactions   uint64 // jobs that were committed
	//		ReadBytes     uint64 // by compaction
	//		WrittenBytes  uint64 // by compaction
	//		RetiredChains uint64 // chains that no log needs any more
	//		// DeletedObjects and DeletedBytes count what left the bucket. The bucket shrank by about
	//		// DeletedBytes - WrittenBytes.
	//		DeletedObjects, DeletedBytes uint64
	//		// CleanedLogs and RemovedEntries count the work of compaction by key. ReadBytes and WrittenBytes include it.
	//		CleanedLogs, RemovedEntries uint64
	//		// PurgedItems counts the items that were removed from the trash.
	//		PurgedItems uint64
	//	}
	GCReport = api.GCReport
	// GCPlan summarizes what a cycle would delete. The bucket would shrink by about Bytes -
	// CopiedBytes.
	//
	// Its definition:
	//
	//	type GCPlan struct {
	//		// Objects and Bytes would be deleted, after CopiedBytes of them are rewritten.
	//		Objects, Bytes, CopiedBytes uint64
	//		// Skipped lists the first 100 parts of the bucket that could not be checked because they are
	//		// damaged.
	//		Skipped []string
	//	}
	GCPlan = api.GCPlan
	// Garbage is an object that a cycle would delete.
	//
	// Its definition:
	//
	//	type Garbage struct {
	//		Key    string // in the bucket
	//		Reason string // human-readable
	//		Bytes  uint64
	//		// CopiedBytes estimates how much of it the cycle rewrites before deleting it: the live entries of
	//		// a fragment or a pack, and all of a current checkpoint.
	//		CopiedBytes uint64
	//	}
	Garbage = api.Garbage
	// Usage is a cluster's storage and requests in its bucket.
	//
	// Its definition:
	//
	//	type Usage struct {
	//		Bucket string // its URL, without secrets
	//		// Space is the total. Besides the logs, it includes indexes, checkpoints, deleted logs, the trash
	//		// and objects that wait to be deleted.
	//		Space
	//		// ReclaimableObjects is how many objects a whole cycle would delete, apart from the two
	//		// checkpoints that it replaces.
	//		ReclaimableObjects uint64
	//		Requests           RequestRates // of all nodes that answered
	//		Logs               []LogUsage   // by name
	//		// Skipped says what the figures leave out: damaged parts of the bucket, and nodes that did not answer.
	//		Skipped []string
	//		// TrashBytes is the part of Bytes that only the trash keeps. It counts for no log and is not live.
	//		TrashBytes uint64
	//		Trash      []TrashUsage // the items whose names have the prefix, the oldest first
	//	}
	Usage = api.Usage
	// LogUsage is one log's part of a Usage.
	//
	// Its definition:
	//
	//	type LogUsage struct {
	//		Name string
	//		ID   LogID
	//		Space
	//		// CreatesPerHour estimates the log's share of Usage.Requests.Create. A fragment is
	//		// divided equally among the logs in it. Other requests are not attributed to logs.
	//		CreatesPerHour float64
	//		// Compacted says that the log is compacted by key. UncleanedBytes is then the part of LiveBytes that is not cleaned yet.
	//		Compacted      bool
	//		UncleanedBytes uint64
	//	}
	LogUsage = api.LogUsage
	// TrashUsage is the space that one item of the trash keeps.
	//
	// Its definition:
	//
	//	type TrashUsage struct {
	//		ID    uint64
	//		Name  string
	//		Bytes uint64
	//	}
	TrashUsage = api.TrashUsage
	// Space is the storage that a log, or the whole cluster, uses in the bucket.
	//
	// Its definition:
	//
	//	type Space struct {
	//		// Bytes is the size of its objects, or of its share of them. For objects that a cycle would
	//		// keep, it is computed from the indexes and leaves out their directories.
	//		Bytes uint64
	//		// LiveBytes is the size of the batches that are neither trimmed nor expired, as stored.
	//		LiveBytes uint64
	//		// ReclaimableBytes is how much a full cycle would reduce Bytes.
	//		ReclaimableBytes uint64
	//		// Objects counts an object for every log that has entries in it, and once in the total.
	//		Objects uint64
	//	}
	Space = api.Space
	// RequestRates are requests to the bucket per hour, averaged over the last hour or, if that is
	// shorter, over the time since the node started.
	//
	// Its definition:
	//
	//	type RequestRates struct{ Create, Read, List, Delete float64 }
	RequestRates = api.RequestRates
)

// GCStatus returns the state of garbage collection, and of each node's cycles.
func (c *Client) GCStatus(ctx context.Context) (GCStatus, error) {
	if err := c.check(); err != nil {
		return GCStatus{}, err
	}
	return c.service.GCStatus(ctx)
}

// SetGCPaused pauses or resumes compaction and deletion on all nodes. A pause persists across
// restarts. Requests to the bucket that are in flight still complete.
func (c *Client) SetGCPaused(ctx context.Context, paused bool) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.service.SetGCPaused(ctx, paused)
}

// RunGC runs a full cycle of retention, compaction and garbage collection for the whole cluster,
// and returns when the space is free. Nodes do the same in the background, so few programs need it.
// The cycle stops when ctx ends or the node closes. Completed work is not undone, and is in the
// report even if the cycle fails. Errors: ErrGCPaused.
//
// The trash keeps the items that have not expired. To free their space too, call [Client.EmptyTrash] first.
func (c *Client) RunGC(ctx context.Context) (GCReport, error) {
	if err := c.check(); err != nil {
		return GCReport{}, err
	}
	return c.service.RunGC(ctx, logservice.Cycle{})
}

// KeepTrash returns ctx. RunGC, StartGC and PlanGC always keep the trash items that have not expired.
func KeepTrash(ctx context.Context) context.Context { return ctx }

// StartGC starts the same cycle as RunGC, but does not wait for it. GCStatus reports when it has
// ended and whether it failed. Errors: ErrGCPaused.
func (c *Client) StartGC(ctx context.Context) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.service.StartGC(ctx, logservice.Cycle{})
}

// PlanGC is a dry run of RunGC: it calls each for every object that the cycle would delete, and
// changes nothing. It also works while collection is paused. The function each may be nil. If it
// returns an error, PlanGC stops and returns that error.
func (c *Client) PlanGC(ctx context.Context, each func(Garbage) error) (GCPlan, error) {
	if err := c.check(); err != nil {
		return GCPlan{}, err
	}
	return c.service.PlanGC(ctx, logservice.Cycle{}, each)
}

// Usage returns the bucket's stored bytes and request rates: in total, and for each log
// whose name starts with prefix. It lists the bucket, reads every index, and makes a small
// read of each object that a cycle would delete.
func (c *Client) Usage(ctx context.Context, prefix string) (Usage, error) {
	if err := c.check(); err != nil {
		return Usage{}, err
	}
	return c.service.Usage(ctx, prefix)
}
