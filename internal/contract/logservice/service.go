package logservice

import (
	"context"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/contract/prefixread"
	"github.com/wpd-io/wpd/internal/membership/health"
	"github.com/wpd-io/wpd/wal/api"
)

// Service is all calls of a wpd.Client.
type Service interface {
	Logs
	Cursors
	Collector
	Tokens
	api.Transactions

	// ClusterID returns the cluster's UUID. Log ids mean something only within it.
	ClusterID() string
	// Embedded returns the node that serves the calls if it is in this process, and otherwise nil.
	Embedded() Embedded
}

// Router is the logs as a front end sees them. Only Logs and AppendIfNamed may wait.
type Router interface {
	Logs
	Node

	// AppendIfNamed is AppendIf, and also returns the log that had the name.
	AppendIfNamed(ctx context.Context, r Conditional) (fragment.LogID, api.Ack, error)
	// TryAppend is Append, but does nothing and returns false and nil if the batch would have to wait for its log or
	// for buffer space.
	TryAppend(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error)
	// Limits returns the limits of a log's batches.
	Limits(log fragment.LogID) (fragment.Limits, error)
	// MayBeImporting reports whether a log is importing, or is not known at this node yet.
	MayBeImporting(log fragment.LogID) bool
	// Withdrawal signals when the clients of a sick node should go to another.
	Withdrawal() *health.Withdrawal
}

// Node is the state of the node in this process.
type Node interface {
	// Incarnation returns the cluster's, or 0 if it is not known. See api.Level.
	Incarnation() uint64
	// Refusal returns the error of all calls once a newer instance or a recovery has replaced the node, and nil before.
	Refusal() error
	// Explain adds that cause to the error of a call that it has interrupted.
	Explain(error) error
}

// Embedded is a node as its own client sees it.
type Embedded interface {
	Node
	// ClientLogger returns the logger for the warnings of readers.
	ClientLogger() *slog.Logger
}

// Logs is the cluster's logs, wherever they are written.
type Logs interface {
	api.Service
	api.Forks
	api.Eraser
	Appends
	Reads
	Retention
	Snapshots
	Trash

	// EraseLog is api.Eraser.Erase with a request.
	EraseLog(ctx context.Context, r Delete) error
	Imports() importing.Service
	// Lacks is the zero value, except for an adapted service.
	Lacks() Lacking
}

// Appends is the calls of writers, besides those of api.Service.
type Appends interface {
	api.Writers
	api.ProducerDeleter
	FenceChecker

	// AppendIf has the contract of wpd.Client.AppendIf.
	AppendIf(ctx context.Context, r Conditional) (api.Ack, error)
	// SetValueSpan replaces the span of a large value. It is safe to repeat.
	// Errors: *api.LevelError, *api.BeyondTailError, api.ErrInvalid, api.ErrDeleted, api.ErrUnavailable.
	SetValueSpan(ctx context.Context, s largevalue.Span) error
}

// Reads is the calls of readers, besides those of api.Service.
type Reads interface {
	api.Filters
	prefixread.Reader

	// TailAge is Tail, and how old the answer may be.
	TailAge(ctx context.Context, log fragment.LogID, l api.Level) (fragment.LSN, time.Duration, error)
	// ListConfirmed is List with all that was acknowledged before the call. It asks the leader, and once each node that
	// writes a log of the page. It sets TailUnconfirmed where that fails. An empty page without the leader is an error.
	ListConfirmed(ctx context.Context, prefix, after string, limit int) ([]api.LogInfo, error)
	// ListWritten answers another node's ListConfirmed. A row needs only Name, ID, First, Tail and Epoch.
	ListWritten(ctx context.Context, r Written) ([]api.LogInfo, error)
}

// Written selects the logs of a page that one node writes.
type Written struct {
	Prefix, After string
	UpTo          string // the page's last name
	Limit         int
}

// Retention is the holds, and the trims that the trash does not keep.
type Retention interface {
	api.Retention
	api.FencedTrimmer
}

// Snapshots is the calls on the snapshots of logs.
type Snapshots interface {
	api.Snapshots

	// KnownSnapshots is ListSnapshots, but answers with what the node knows if no leader confirms that.
	KnownSnapshots(ctx context.Context, log fragment.LogID) ([]api.SnapshotInfo, error)
	// PinSnapshot pins a snapshot, or renews its pin. It is safe to repeat.
	// Errors: api.ErrNotFound, api.ErrDeleted, *api.LevelError, api.ErrInvalid, api.ErrUnavailable.
	PinSnapshot(ctx context.Context, log, data fragment.LogID) error
}

// Trash is the calls on the trash, and those that may add an item to it.
type Trash interface {
	api.Trash

	// KnownTrash is ListTrash, but answers with what the node knows if no leader confirms that.
	KnownTrash(ctx context.Context, prefix string, after uint64) ([]api.TrashItem, error)
	TrimLog(ctx context.Context, r Trim) error
	TrimLogByTime(ctx context.Context, r TrimByTime) (first fragment.LSN, _ error)
	DeleteLog(ctx context.Context, r Delete) error
}

// Cursors is the calls on cursors.
type Cursors interface {
	api.Cursors

	// CommitCursorFrom is CommitCursor for a position that was read in an incarnation; 0: in an unknown one. After a
	// recovery, a commit must not move the cursor past new entries that have taken the LSNs of lost ones.
	CommitCursorFrom(ctx context.Context, log fragment.LogID, name string, epoch uint64, next fragment.LSN, incarnation uint64) (api.Cursor, error)
}

// Collector frees space and accounts for it. Any node serves it for the whole cluster.
type Collector interface {
	// GCStatus returns the state of garbage collection. It asks every node.
	GCStatus(ctx context.Context) (api.GCStatus, error)
	// SetGCPaused pauses or resumes compaction and deletion on all nodes.
	SetGCPaused(ctx context.Context, paused bool) error
	// RunGC does a whole cycle of retention, compaction and collection, and returns
	// when the space is free. The cycle stops when ctx ends or the node closes. Completed work is not
	// undone, and is in the report even if the cycle fails. Errors: api.ErrGCPaused.
	RunGC(ctx context.Context, r Cycle) (api.GCReport, error)
	// StartGC begins the same cycle, and does not wait for it. Errors: api.ErrGCPaused.
	StartGC(ctx context.Context, r Cycle) error
	// PlanGC calls each for every object that a whole cycle would delete now, and changes nothing. The
	// function each may be nil. If it returns an error, PlanGC stops and returns that error.
	PlanGC(ctx context.Context, r Cycle, each func(api.Garbage) error) (api.GCPlan, error)
	// Usage returns the space and the request rates of the bucket: in total, and for each log whose name starts with
	// prefix.
	Usage(ctx context.Context, prefix string) (api.Usage, error)
}

// Tokens is the calls on tokens and logins.
type Tokens interface {
	api.Tokens
	api.Logins
}
