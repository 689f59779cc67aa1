package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// GCStatus is the state of garbage collection in a cluster.
type GCStatus struct {
	// Paused says that no cycle runs until collection is resumed.
	Paused bool
	// RetentionPaused counts the logs that have RecoveryHold.
	RetentionPaused uint64
	// Pending reports whether the next cycles may have something to delete, because the metadata
	// have changed since the checkpoint that collection last worked from.
	Pending bool
	// Collected is when the last collection ended; zero if none has.
	Collected time.Time
	// DeletedObjects and DeletedBytes count what all collections have deleted.
	DeletedObjects, DeletedBytes uint64
	// Checkpoints are the keys of the metadata checkpoints in the bucket, the oldest first.
	Checkpoints []string
	Nodes       []GCNode // by name
	// TrashItems counts the items of the trash. TrashWindow is how long it keeps one; 0: it is off.
	TrashItems  uint64
	TrashWindow time.Duration
}

// GCNode is one node's part of a GCStatus.
type GCNode struct {
	Name string
	// Unreachable says why the node did not answer. If it is set, the rest is zero.
	Unreachable string
	Running     bool   // a cycle or a cleaning runs on the node
	LastError   string // why its last cycle, cleaning or checkpoint failed; empty if none did
	// BucketFull says that the node can write no entries, because the bucket's disk is full.
	BucketFull bool
	// Requests is the node's recent rate of requests to the bucket.
	Requests RequestRates
}

// RequestRates are requests to the bucket per hour, averaged over the last hour or, if that is
// shorter, over the time since the node started.
type RequestRates struct{ Create, Read, List, Delete float64 }

// GCReport says what a cycle did.
type GCReport struct {
	TrimmedLogs   uint64 // by retention
	Compactions   uint64 // jobs that were committed
	ReadBytes     uint64 // by compaction
	WrittenBytes  uint64 // by compaction
	RetiredChains uint64 // chains that no log needs any more
	// DeletedObjects and DeletedBytes count what left the bucket. The bucket shrank by about
	// DeletedBytes - WrittenBytes.
	DeletedObjects, DeletedBytes uint64
	// CleanedLogs and RemovedEntries count the work of compaction by key. ReadBytes and WrittenBytes include it.
	CleanedLogs, RemovedEntries uint64
	// PurgedItems counts the items that were removed from the trash.
	PurgedItems uint64
}

// Garbage is an object that a cycle would delete.
type Garbage struct {
	Key    string // in the bucket
	Reason string // human-readable
	Bytes  uint64
	// CopiedBytes estimates how much of it the cycle rewrites before deleting it: the live entries of
	// a fragment or a pack, and all of a current checkpoint.
	CopiedBytes uint64
}

// GCPlan summarizes what a cycle would delete. The bucket would shrink by about Bytes -
// CopiedBytes.
type GCPlan struct {
	// Objects and Bytes would be deleted, after CopiedBytes of them are rewritten.
	Objects, Bytes, CopiedBytes uint64
	// Skipped lists the first 100 parts of the bucket that could not be checked because they are
	// damaged.
	Skipped []string
}

// Space is what a log, or the whole cluster, takes in the bucket.
type Space struct {
	// Bytes is the size of its objects, or of its share of them. For objects that a cycle would
	// keep, it is computed from the indexes and leaves out their directories.
	Bytes uint64
	// LiveBytes is the size of the batches that are neither trimmed nor expired, as stored.
	LiveBytes uint64
	// ReclaimableBytes is how much a full cycle would reduce Bytes.
	ReclaimableBytes uint64
	// Objects counts an object for every log that has entries in it, and once in the total.
	Objects uint64
}

// Usage is a cluster's use of its bucket.
type Usage struct {
	Bucket string // its URL, without secrets
	// Space is the total. Besides the logs, it includes indexes, checkpoints, deleted logs, the trash
	// and objects that wait to be deleted.
	Space
	// ReclaimableObjects is how many objects a whole cycle would delete, apart from the two
	// checkpoints that it replaces.
	ReclaimableObjects uint64
	Requests           RequestRates // of all nodes that answered
	Logs               []LogUsage   // by name
	// Skipped says what the figures leave out: damaged parts of the bucket, and nodes that did not answer.
	Skipped []string
	// TrashBytes is the part of Bytes that only the trash keeps. It counts for no log and is not live.
	TrashBytes uint64
	Trash      []TrashUsage // the items whose names have the prefix, the oldest first
}

// TrashUsage is one item's part of Usage.TrashBytes. Entries that several items keep count for the newest.
type TrashUsage struct {
	ID    uint64
	Name  string
	Bytes uint64
}

// LogUsage is one log's part of a Usage.
type LogUsage struct {
	Name string
	ID   fragment.LogID
	Space
	// CreatesPerHour estimates the log's share of Usage.Requests.Create. A fragment is
	// divided equally among the logs in it. Other requests are not attributed to logs.
	CreatesPerHour float64
	// Compacted says that the log is compacted by key. UncleanedBytes is then the part of LiveBytes that is not cleaned yet.
	Compacted      bool
	UncleanedBytes uint64
}
