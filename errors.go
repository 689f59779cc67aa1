package wpd

import (
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The sentinel errors. Test for them with errors.Is.
var (
	// ErrNotFound means that no log, producer or hold has that name. It also matches fs.ErrNotExist.
	ErrNotFound = api.ErrNotFound
	// ErrDeleted means that the handle's log was deleted. A new log with the same name is a different
	// log. It also matches ErrNotFound.
	ErrDeleted = api.ErrDeleted
	// ErrExists means that a log with that name already exists. It also matches fs.ErrExist.
	ErrExists = api.ErrExists
	// ErrClosed means that the client, writer, reader or service was closed; nothing was done.
	ErrClosed = api.ErrClosed
	// ErrUnavailable means that the service cannot handle the call now, and nothing was done. The same
	// call may succeed later. A Writer retries automatically.
	ErrUnavailable = api.ErrUnavailable
	// ErrUncertain means that the outcome of an append is unknown; the entries may be in the log, or
	// appear in it later.
	ErrUncertain = api.ErrUncertain
	// ErrUnknownProducer means that the log has no such producer.
	ErrUnknownProducer = api.ErrUnknownProducer
	// ErrStored means that the entries are durable in the log, but their LSNs are no longer known.
	// They will not be stored again.
	ErrStored = api.ErrStored
	// ErrInvalid means that the call itself is malformed; the message says how.
	ErrInvalid = api.ErrInvalid
	// ErrLogClosed means that the log was closed and accepts no more entries: see Client.CloseLog. It also
	// matches ErrInvalid.
	ErrLogClosed = api.ErrLogClosed
	// ErrKey means that the node cannot get the key of an encrypted log until an operator acts; the
	// message says why. No entry is lost, and nothing was done. It also matches ErrInvalid.
	ErrKey = api.ErrKey
	// ErrErased means that the log's key was destroyed on purpose, so its entries can never be read
	// again. It also matches ErrKey.
	ErrErased = api.ErrErased
	// ErrArchived means that the store has moved an object to an archive storage class, and an
	// operator must restore it; the message names the object. No entry is lost. It also matches
	// ErrInvalid.
	ErrArchived = api.ErrArchived
	// ErrReadOnly means that the call would change something, or needs the writer, and the instance is
	// read-only. Nothing was done. It also matches ErrInvalid.
	ErrReadOnly = api.ErrReadOnly
	// ErrNotAllowed means that the caller's permissions do not cover the call. Nothing was done. It
	// ends a Writer.
	ErrNotAllowed = api.ErrNotAllowed
	// ErrUnauthenticated means that the token or certificate is missing, unknown, expired or revoked;
	// the message says which. It also matches ErrNotAllowed.
	ErrUnauthenticated = api.ErrUnauthenticated
)

// The errors that carry details. Test for them with errors.As or errors.AsType.
type (
	// FencedError reports that a newer writer has opened the same producer, or has taken the log
	// exclusively. Nothing was stored.
	//
	// Its definition:
	//
	//	type FencedError struct {
	//		What       string // "producer epoch", "generation", "term" or "cursor epoch"
	//		Have, Want uint64 // the caller's value, and the log's current one
	//	}
	//
	//	func (e *FencedError) Error() string
	FencedError = api.FencedError
	// TailError reports that the tail did not match IfTail. Nothing was stored.
	//
	// Its definition:
	//
	//	type TailError struct {
	//		Want LSN // what IfTail was given
	//		Tail LSN // the LSN that the entry would have got
	//	}
	//
	//	func (e *TailError) Error() string
	TailError = api.TailError
	// TrimmedError reports that the LSN was trimmed; First is the oldest retained LSN.
	//
	// Its definition:
	//
	//	type TrimmedError struct {
	//		LSN, First LSN // the LSN that was asked for, and the oldest retained one
	//	}
	//
	//	func (e *TrimmedError) Error() string
	TrimmedError = api.TrimmedError
	// BeyondTailError reports that a position is past the durable tail.
	//
	// Its definition:
	//
	//	type BeyondTailError struct {
	//		LSN, Tail LSN // the LSN that was asked for, and the one after the last durable entry
	//		// Restored says that the position is from before the cluster was restored from an older copy.
	//		// Tail is then where that copy ended. The LSNs from there on belong to new entries.
	//		Restored bool
	//	}
	//
	//	func (e *BeyondTailError) Error() string
	BeyondTailError = api.BeyondTailError
	// SequenceError reports that a batch did not continue its producer's sequence; most likely, two
	// writers use one producer name. Nothing was stored.
	//
	// Its definition:
	//
	//	type SequenceError struct {
	//		Have     uint64 // the first sequence of the batch
	//		Last     uint64 // the producer's last stored sequence
	//		Conflict bool   // Have is already stored, with different bytes
	//		ID       string // of an atomic append; empty for other appends
	//	}
	//
	//	func (e *SequenceError) Error() string
	SequenceError = api.SequenceError
	// LimitError reports that a limit was exceeded, or that the entries do not fit in one batch.
	// Nothing was done.
	//
	// Its definition:
	//
	//	type LimitError struct {
	//		What         string // what is limited, in human-readable form
	//		Limit, Value uint64 // the most that is allowed, and what the call needed
	//	}
	//
	//	func (e *LimitError) Error() string
	LimitError = api.LimitError
	// StaleError reports that another client changed the configuration in the meantime, or has saved a
	// newer snapshot.
	//
	// Its definition:
	//
	//	type StaleError struct {
	//		What       string // what has changed, in human-readable form
	//		Have, Want uint64 // the caller's version, and the current one
	//	}
	//
	//	func (e *StaleError) Error() string
	StaleError = api.StaleError
	// WrongClusterError reports that a different cluster answers at the address that was dialled.
	// Nothing was done.
	//
	// Its definition:
	//
	//	type WrongClusterError struct {
	//		Have string // UUID of the node's cluster
	//	}
	//
	//	func (e *WrongClusterError) Error() string
	WrongClusterError = api.WrongClusterError
	// BusyError reports that the service is overloaded. Nothing was done. It matches ErrUnavailable.
	//
	// Its definition:
	//
	//	type BusyError struct {
	//		What       string        // what is overloaded
	//		RetryAfter time.Duration // when to try again; 0: the caller decides
	//	}
	//
	//	func (e *BusyError) Error() string
	//
	//	func (e *BusyError) Unwrap() error
	BusyError = api.BusyError
	// HeldError reports that a hold prevents the trim or the deletion. Nothing was done.
	//
	// Its definition:
	//
	//	type HeldError struct {
	//		Log  string // the log's name
	//		Hold Hold   // of its holds, the one that keeps the most
	//	}
	//
	//	func (e *HeldError) Error() string
	HeldError = api.HeldError
	// LevelError reports that the call needs a higher feature level than the cluster has. To raise the
	// level, run wpd cluster upgrade or call a node's UpgradeCluster. Nothing was done.
	//
	// Its definition:
	//
	//	type LevelError struct {
	//		Need, Have uint64 // the level that the call needs, and the cluster's
	//	}
	//
	//	func (e *LevelError) Error() string
	LevelError = api.LevelError
	// DataLossError reports that a range of acknowledged entries can no longer be read. The entries
	// before and after it are still readable.
	//
	// Its definition:
	//
	//	type DataLossError struct {
	//		Log      LogID
	//		From, To LSN    // the entries [From, To) are lost; continue at To
	//		Object   string // the object that is missing or damaged, if it is known
	//		Err      error  // the cause
	//	}
	//
	//	func (e *DataLossError) Error() string
	//
	//	func (e *DataLossError) Unwrap() error
	DataLossError = api.DataLossError
)

// limitError converts a *fragment.LimitError to a *LimitError, and returns other errors unchanged.
func limitError(err error) error {
	if l, ok := errors.AsType[*fragment.LimitError](err); ok {
		return &LimitError{What: l.What, Limit: l.Limit, Value: l.Value}
	}
	return err
}
