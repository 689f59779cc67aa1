package logservice

import (
	"context"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// Service is all calls of a wpd.Client.
type Service interface {
	Logs
	Cursors
	Subscriptions
	Collector
	Tokens
	Transactions

	// ClusterID returns the cluster's UUID. Log ids mean something only within it.
	ClusterID() string
	// Embedded returns the node that serves the calls if it is in this process, and otherwise nil.
	Embedded() Embedded
}

// Router is the logs as a front end sees them. Only the calls of Logs may wait.
type Router interface {
	Logs
	Node

	// TryAppend is Append, but does nothing and returns false and nil if the batch would have to wait for its log or
	// for buffer space.
	TryAppend(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error)
	// Limits returns the limits of a log's batches. It cannot tell an unknown log from one that was just created.
	// Errors: those for a deleted log.
	Limits(log fragment.LogID) (fragment.Limits, error)
	// MayBeImporting reports whether a log is importing, or is not known at this node yet.
	MayBeImporting(log fragment.LogID) bool
	// WantsJournals reports whether a log's settings ask for journals. It returns false for a log that is not known yet.
	WantsJournals(log fragment.LogID) bool
	WantsJournalsByName(name string) bool
	// Withdrawal signals when the clients of a sick node should go to another.
	Withdrawal() *health.Withdrawal
}

// Node is the state of the node in this process.
type Node interface {
	// Incarnation returns the cluster's, or 0 if it is not known. See api.Level.
	Incarnation() uint64
	// HistoryAt returns the mark of a position that a read at this node has reached. It does not wait.
	HistoryAt(log fragment.LogID, next fragment.LSN) api.HistoryMark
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
	Catalog
	Appends
	Reads
	Retention
	Snapshots
	Trash

	Imports() importing.Service
}

// Catalog is the calls that create, find, change and delete logs.
type Catalog interface {
	// Create creates an empty log. Errors: ErrExists, ErrInvalid.
	Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error)
	// Fork creates a log that shares entries of another without copying them. Errors:
	// ErrExists, ErrDeleted, *TrimmedError, *BeyondTailError, ErrInvalid.
	Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error)
	// Lookup finds a log by name. It needs the metadata alone, not the object
	// store. Errors: ErrNotFound.
	Lookup(ctx context.Context, name string) (Found, error)
	// Info describes a log, including all changes made before the call. If no leader answers soon, it returns what the node
	// knows. Errors: ErrDeleted; ErrUnavailable if the log's size cannot be read from the store.
	Info(ctx context.Context, log fragment.LogID, detail api.Detail) (api.LogInfo, error)
	// List returns a page of logs, by name.
	List(ctx context.Context, r Listing) ([]api.LogInfo, error)
	// ListWritten answers another node's List. A row needs only Name, ID, First, Tail and Epoch.
	ListWritten(ctx context.Context, r Written) ([]api.LogInfo, error)
	// Configure replaces the configuration, if it is still at the version
	// that LogInfo gave. Errors: *StaleError, ErrDeleted, ErrInvalid.
	Configure(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error)
	// Delete removes a log for ever. Errors: ErrDeleted, *HeldError.
	Delete(ctx context.Context, r Delete) error
	// Erase deletes an encrypted log and destroys its key. Errors: those of Delete; ErrInvalid
	// (the log is not encrypted, or a fork needs its key); ErrKey; ErrUncertain, whose text says
	// how to finish.
	Erase(ctx context.Context, r Delete) error
}

// Appends is the calls of writers.
type Appends interface {
	FenceChecker

	// OpenProducer starts (or, by a higher epoch, restarts) a producer and
	// says how far it got; see OpenRequest. The raised epoch is durable on
	// return. Errors: *LimitError, *FencedError, ErrUnknownProducer,
	// ErrDeleted. After ErrUnavailable the epoch may be raised or not: opening
	// again is harmless.
	OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error)
	// CloseProducer gives an anonymous producer back, at its present epoch. It then
	// no longer counts against the log's limit, and another writer may get it. The caller
	// must have a final answer to each of its batches, and must send no more.
	CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error
	// ReleaseExclusive fences the log's exclusive writer and admits ordinary writers
	// again. It does nothing to a log that is not exclusive. Errors: ErrDeleted.
	ReleaseExclusive(ctx context.Context, log fragment.LogID) error
	// CloseLog makes a log refuse all further entries, and returns its final tail. g is that of the log's exclusive writer,
	// or 0. It is safe to repeat. Errors: *FencedError, ErrDeleted, ErrUnavailable, ErrUncertain.
	CloseLog(ctx context.Context, log fragment.LogID, g fragment.Generation) (fragment.LSN, error)
	// DeleteProducer removes a named producer, and returns once that is durable. Its later batches get
	// ErrUnknownProducer, and so do retries of stored ones. Opening the name again makes a new producer.
	// Errors: ErrNotFound, ErrInvalid, ErrDeleted, ErrUnavailable, ErrUncertain.
	DeleteProducer(ctx context.Context, log fragment.LogID, name string) error
	// Producer describes a named producer. Errors: ErrNotFound.
	Producer(ctx context.Context, log fragment.LogID, name string) (api.ProducerInfo, error)
	// Producers returns up to limit named producers whose names come after the
	// given one, by name. limit 0 means 1,000. Errors: ErrDeleted.
	Producers(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.ProducerInfo, error)
	// Append submits a batch, whose bytes belong to the service from then on. ctx bounds only the wait until the batch is
	// accepted. If Append returns an error, the batch was not accepted and done is never called. Otherwise done is called
	// once. A producer's acknowledgements come in the order of its appends, but an error may overtake them. done must not
	// block or call back into the service.
	Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error
	// AppendIf has the contract of wpd.Client.AppendIf. It also returns the log that had the name.
	AppendIf(ctx context.Context, r Conditional) (fragment.LogID, api.Ack, error)
	// SetValueSpan replaces the span of a large value. It is safe to repeat.
	// Errors: *BeyondTailError, ErrInvalid, ErrDeleted, ErrUnavailable.
	SetValueSpan(ctx context.Context, s largevalue.Span) error
}

// Reads is the calls of readers.
type Reads interface {
	api.PrefixReader

	// Tail returns the durable tail, which is the LSN after the last durable entry, and how old that answer may be.
	Tail(ctx context.Context, log fragment.LogID, l api.Level) (_ fragment.LSN, age time.Duration, _ error)
	// Read opens a stream at a position. Errors: *TrimmedError,
	// *BeyondTailError, ErrDeleted, ErrInvalid.
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
	// Filter opens a stream of the entries that match an expression. Errors: those of
	// Read, with ErrInvalid for a wrong expression.
	Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error)
}

// Retention is the trims, and the holds that limit them.
type Retention interface {
	// Trim drops what lies before an LSN; it is durable on return. Trimming
	// less than was trimmed already does nothing. Errors: *BeyondTailError,
	// *HeldError, ErrDeleted.
	Trim(ctx context.Context, r Trim) error
	// TrimByTime drops the entries that were appended before a time, and returns the oldest retained LSN.
	// Errors: *HeldError, ErrDeleted.
	TrimByTime(ctx context.Context, r TrimByTime) (first fragment.LSN, _ error)
	// TrimFenced is Trim for an exclusive writer. It trims only if the log is still at the
	// writer's generation, and checks that in the same step. Further errors: *FencedError.
	TrimFenced(ctx context.Context, log fragment.LogID, g fragment.Generation, before fragment.LSN) error
	// SetHold creates a hold, or moves the one of that name, and returns it. From 0 means the oldest
	// retained LSN. Errors: *TrimmedError, ErrDeleted, ErrInvalid.
	SetHold(ctx context.Context, log fragment.LogID, h api.Hold) (api.Hold, error)
	// ReleaseHold removes a hold. Errors: ErrNotFound, ErrDeleted.
	ReleaseHold(ctx context.Context, log fragment.LogID, name string) error
}

// Snapshots is the calls on the snapshots of logs. A snapshot's bytes are the entries of a data log, whose id is
// api.SnapshotInfo.ID. A client begins the snapshot, appends to the data log, and commits. A data log
// takes only the calls for appending and reading. Every method may return ErrDeleted.
type Snapshots interface {
	// BeginSnapshot returns a new data log. Errors: *FencedError, *BeyondTailError, *TrimmedError,
	// *StaleError (the log has a newer snapshot), *LimitError, ErrInvalid.
	BeginSnapshot(ctx context.Context, r api.SnapshotRequest) (data fragment.LogID, err error)
	// CommitSnapshot makes a snapshot the log's newest. It is safe to repeat. Errors: those of BeginSnapshot.
	CommitSnapshot(ctx context.Context, r api.SnapshotRequest) (api.SnapshotInfo, error)
	// AbortSnapshot deletes an unfinished snapshot. It does nothing if the snapshot is committed or gone.
	AbortSnapshot(ctx context.Context, log, data fragment.LogID) error
	// ListSnapshots returns the committed snapshots, the newest last. It needs only the metadata.
	ListSnapshots(ctx context.Context, r SnapshotListing) ([]api.SnapshotInfo, error)
	// DeleteSnapshot removes a committed snapshot. Errors: ErrNotFound.
	DeleteSnapshot(ctx context.Context, log, data fragment.LogID) error
	// PinSnapshot pins a snapshot, or renews its pin. It is safe to repeat.
	// Errors: ErrNotFound, ErrDeleted, ErrInvalid, ErrUnavailable.
	PinSnapshot(ctx context.Context, log, data fragment.LogID) error
}

// Trash is the calls on the trash.
type Trash interface {
	// TrashWindow returns how long the trash keeps an item. 0 means that it is off.
	TrashWindow(ctx context.Context) (time.Duration, error)
	// SetTrashWindow also applies to the items that the trash has. Errors: ErrInvalid.
	SetTrashWindow(ctx context.Context, window time.Duration) error
	// ListTrash returns a page of items, the oldest first. An empty page is the last.
	ListTrash(ctx context.Context, r TrashListing) ([]api.TrashItem, error)
	// RestoreTrash restores a log or topic from a trash item, and removes the item. It copies no entry. After
	// ErrUncertain, the same call finishes it. Errors: ErrNotFound, ErrExists, ErrInvalid, *LimitError.
	RestoreTrash(ctx context.Context, r api.TrashRestore) (api.TrashRestored, error)
	// PurgeTrash removes the item with that name and id, or all of that name for id 0, and returns their number.
	// Errors: ErrNotFound.
	PurgeTrash(ctx context.Context, name string, id uint64) (int, error)
	// EmptyTrash removes all items, and returns their number.
	EmptyTrash(ctx context.Context) (int, error)
}

// Transactions appends to several logs at once.
type Transactions interface {
	// AppendAtomic stores all entries or none, and returns an Ack for each part. The same request may be
	// sent again: it is stored once. After ErrUncertain the entries may be stored. Further errors:
	// *TailError, *SequenceError, ErrStored, *FencedError, *LimitError, ErrDeleted, ErrInvalid.
	AppendAtomic(ctx context.Context, r api.AtomicRequest) ([]api.Ack, error)
}

// Cursors is the named, durable positions of a log's consumers. Every method may return ErrDeleted, ErrInvalid
// (a name) and ErrUnavailable.
type Cursors interface {
	// OpenCursor gives the cursor a new epoch, which fences earlier readers. A cursor that
	// does not exist is created at start, unless that is CursorStays. Opening again is
	// harmless. Errors: ErrNotFound, *TrimmedError and *BeyondTailError (start), *LimitError.
	OpenCursor(ctx context.Context, log fragment.LogID, name string, start api.CursorStart) (api.Cursor, error)
	// CommitCursor moves the cursor forward, durably. A lower position changes nothing, so a commit can safely be
	// repeated after ErrUnavailable or ErrUncertain. Errors: *FencedError, ErrNotFound, *BeyondTailError.
	CommitCursor(ctx context.Context, r Commit) (api.Cursor, error)
	// SetCursor creates the cursor or moves it anywhere, and fences its reader. With CursorStays
	// it changes only hold. A nil hold keeps the present one. Errors: those of OpenCursor,
	// ErrUncertain.
	SetCursor(ctx context.Context, log fragment.LogID, name string, to api.CursorStart, hold *bool) (api.Cursor, error)
	// DeleteCursor removes the cursor. Errors: ErrNotFound, ErrUncertain.
	DeleteCursor(ctx context.Context, log fragment.LogID, name string) error
	// Cursor returns a cursor with its lag. Errors: ErrNotFound.
	Cursor(ctx context.Context, log fragment.LogID, name string) (api.Cursor, error)
	// Cursors returns up to limit cursors whose names come after the given one, by name and
	// with their lag. limit 0 means 1,000.
	Cursors(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.Cursor, error)
}

// Subscriptions is the calls with which workers share a log or a prefix. Every method may return ErrInvalid, ErrNotFound
// (the subscription or its log), ErrNotAllowed, ErrReadOnly, *LevelError and ErrUnavailable. The node's implementation
// checks the caller's permissions itself.
type Subscriptions interface {
	// Pull leases deliveries. It is safe to repeat: a delivery that gets no answer comes again when its lease ends.
	// Further errors: ErrInvalid for a Config that differs from the subscription's; *TrimmedError and *BeyondTailError
	// (Start); *LimitError.
	Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error)
	// Answer returns once the answers are durable, and is safe to repeat. late has the indexes of those that have changed
	// nothing because their lease has ended, so that the entries may come again. If a receipt is malformed or belongs to
	// another subscription, the error is ErrInvalid, and no answer counts.
	Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, _ error)
	// Subscription describes a subscription, with its stuck entries.
	Subscription(ctx context.Context, ref api.SubscriptionRef) (api.Subscription, error)
	// ListSubscriptions returns a page of subscriptions.
	ListSubscriptions(ctx context.Context, r api.SubscriptionListing) (api.SubscriptionPage, error)
	// ResetSubscription moves, changes or creates a subscription. Further errors: those of Pull, ErrUncertain.
	ResetSubscription(ctx context.Context, r api.SubscriptionReset) (api.Subscription, error)
	// SkipEntry counts a pending entry as done, which no earlier one may hold back. If it is trimmed or lost, the other
	// entries of that range go with it. Further errors: ErrNotFound if it is not pending; ErrUncertain.
	SkipEntry(ctx context.Context, ref api.SubscriptionRef, log fragment.LogID, lsn fragment.LSN) error
	// DeleteSubscription removes a subscription. Further errors: ErrUncertain.
	DeleteSubscription(ctx context.Context, ref api.SubscriptionRef) error
}

// Collector frees space and accounts for it. Any node serves it for the whole cluster.
type Collector interface {
	// GCStatus returns the state of garbage collection. It asks every node.
	GCStatus(ctx context.Context) (api.GCStatus, error)
	// SetGCPaused pauses or resumes compaction and deletion on all nodes.
	SetGCPaused(ctx context.Context, paused bool) error
	// RunGC does a whole cycle of retention, compaction and collection, and returns
	// when the space is free. The cycle stops when ctx ends or the node closes. Completed work is not
	// undone, and is in the report even if the cycle fails. Errors: ErrGCPaused.
	RunGC(ctx context.Context, r Cycle) (api.GCReport, error)
	// StartGC begins the same cycle, and does not wait for it. Errors: ErrGCPaused.
	StartGC(ctx context.Context, r Cycle) error
	// PlanGC calls each for every object that a whole cycle would delete now, and changes nothing. The
	// function each may be nil. If it returns an error, PlanGC stops and returns that error.
	PlanGC(ctx context.Context, r Cycle, each func(api.Garbage) error) (api.GCPlan, error)
	// Usage returns the space and the request rates of the bucket: in total, and for each log whose name starts with
	// prefix.
	Usage(ctx context.Context, prefix string) (api.Usage, error)
}

// Tokens is the management of tokens. A password is never passed on. It is replaced by its verifier, which
// token.proto describes.
type Tokens interface {
	// CreateToken stores a token with the SHA-256 of its secret and the public key of its links. Both are nil
	// for a client certificate. The key is dropped below feature level 9. Errors: ErrExists, ErrInvalid, *LimitError.
	CreateToken(ctx context.Context, name string, secretHash, linkKey []byte, c api.TokenConfig) (api.Token, error)
	// ListTokens returns some of the tokens whose names come after the given one, by name.
	// An empty page is the end.
	ListTokens(ctx context.Context, after string) ([]api.Token, error)
	// RevokeToken permanently revokes a token. Errors: ErrNotFound.
	RevokeToken(ctx context.Context, name string) error
	// ResumeToken makes a suspended token active. Errors: ErrNotFound; ErrInvalid if it is revoked.
	ResumeToken(ctx context.Context, name string) error
	// CreateLogin stores a token that has c.Certificate, c.Claim, or c.User and a verifier.
	// c.Password must be empty. Errors: ErrExists, ErrInvalid, *LimitError.
	CreateLogin(ctx context.Context, name string, verifier []byte, c api.TokenConfig) (api.Token, error)
	// SetToken changes a token, and its password if there is a verifier. c.Password must be empty.
	// Errors: ErrNotFound, ErrInvalid, *LimitError, *StaleError.
	SetToken(ctx context.Context, name string, verifier []byte, c api.TokenChange) (api.Token, error)
}
