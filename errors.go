package wpd

import (
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The sentinel errors. Test for them with errors.Is.
var (
	// ErrNotFound: no log, producer or hold of that name. Is fs.ErrNotExist.
	ErrNotFound = api.ErrNotFound
	// ErrDeleted: the log that the handle is bound to was deleted; a log of
	// the same name is another log. Is ErrNotFound too.
	ErrDeleted = api.ErrDeleted
	// ErrExists: a log of that name is there already. Is fs.ErrExist.
	ErrExists = api.ErrExists
	// ErrClosed: the client, writer, reader or service was closed; nothing
	// was done.
	ErrClosed = api.ErrClosed
	// ErrUnavailable: the service can't do it now, and nothing was done. The
	// same call may succeed later. A Writer tries again by itself.
	ErrUnavailable = api.ErrUnavailable
	// ErrUncertain: the outcome of an append is unknown; the entries may be
	// in the log, or appear in it later.
	ErrUncertain = api.ErrUncertain
	// ErrUnknownProducer: the log knows no such producer.
	ErrUnknownProducer = api.ErrUnknownProducer
	// ErrStored: the entries are durable in the log, but which LSNs they got
	// is forgotten. They will not be stored again.
	ErrStored = api.ErrStored
	// ErrInvalid: the call itself is malformed; the text says how.
	ErrInvalid = api.ErrInvalid
	// ErrLogClosed: the log was closed over HTTP (Stream-Closed), and takes no more
	// entries. It refuses an append, and ends a read with Follow. Is ErrInvalid too.
	ErrLogClosed = api.ErrLogClosed
	// ErrKey: the node cannot get the key of an encrypted log until an operator acts; the
	// text says why. No entry is lost by this, and nothing was done. Is ErrInvalid too.
	ErrKey = api.ErrKey
	// ErrErased: the log's key was destroyed on purpose, so its entries can never be read
	// again. It also matches ErrKey.
	ErrErased = api.ErrErased
	// ErrArchived: the store has moved an object to an archive storage class, and an operator
	// must restore it; the text names it. No entry is lost by this. Is ErrInvalid too.
	ErrArchived = api.ErrArchived
	// ErrReadOnly: the call would change something, or needs the writer, and the instance is
	// read-only. Nothing was done. Is ErrInvalid too.
	ErrReadOnly = api.ErrReadOnly
	// ErrNotAllowed: the caller's permissions do not cover the call. Nothing was
	// done. It ends a Writer.
	ErrNotAllowed = api.ErrNotAllowed
	// ErrUnauthenticated: the token or certificate is missing, unknown, expired or
	// revoked; the text says which. Is ErrNotAllowed too.
	ErrUnauthenticated = api.ErrUnauthenticated
)

// The errors that carry details. Test for them with errors.As or errors.AsType.
type (
	// FencedError: a newer writer has opened the same producer, or has taken the log exclusively.
	// Nothing was stored.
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
	// TailError: the tail was not where IfTail wanted it. Nothing was stored.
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
	// TrimmedError: the LSN was trimmed; First is the first LSN left.
	//
	// Its definition:
	//
	//	type TrimmedError struct {
	//		LSN, First LSN // the LSN that was asked for, and the first that is left
	//	}
	//
	//	func (e *TrimmedError) Error() string
	TrimmedError = api.TrimmedError
	// BeyondTailError: the position lies past the durable tail.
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
	// SequenceError: a batch did not continue its producer's sequence; most
	// likely, two writers use one producer name. Nothing was stored.
	//
	// Its definition:
	//
	//	type SequenceError struct {
	//		Have     uint64 // the first sequence of the batch
	//		Last     uint64 // the producer's last stored sequence
	//		Conflict bool   // Have is stored, with other bytes
	//	}
	//
	//	func (e *SequenceError) Error() string
	SequenceError = api.SequenceError
	// LimitError: something is over a limit, or a batch can't be one batch.
	// Nothing was done.
	//
	// Its definition:
	//
	//	type LimitError struct {
	//		What         string // what is limited, for people
	//		Limit, Value uint64 // the most that is allowed, and what the call needed
	//	}
	//
	//	func (e *LimitError) Error() string
	LimitError = api.LimitError
	// StaleError: another client changed the configuration in the meantime, or has saved a newer snapshot.
	//
	// Its definition:
	//
	//	type StaleError struct {
	//		What       string // what has changed, for people
	//		Have, Want uint64 // the caller's version, and the current one
	//	}
	//
	//	func (e *StaleError) Error() string
	StaleError = api.StaleError
	// WrongClusterError: another cluster answers at the address that was
	// dialled. Nothing was done.
	//
	// Its definition:
	//
	//	type WrongClusterError struct {
	//		Have string // UUID of the node's cluster
	//	}
	//
	//	func (e *WrongClusterError) Error() string
	WrongClusterError = api.WrongClusterError
	// BusyError: the service is overloaded; nothing was done. Is ErrUnavailable.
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
	// HeldError: a hold forbids the trim or the deletion. Nothing was done.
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
	// LevelError: the call needs a higher feature level than the cluster is at;
	// wpd cluster upgrade, or a node's UpgradeCluster, raises it. Nothing was done.
	//
	// Its definition:
	//
	//	type LevelError struct {
	//		Need, Have uint64 // the level that the call needs, and the cluster's
	//	}
	//
	//	func (e *LevelError) Error() string
	LevelError = api.LevelError
	// DataLossError: a range of acknowledged entries can't be read any more. The entries before
	// and after it can.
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
