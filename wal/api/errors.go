package api

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// The errors that carry no details. Test for them with errors.Is.
var (
	// ErrNotFound: no log, producer or hold of that name or id.
	ErrNotFound error = &sentinel{"not found", fs.ErrNotExist}
	// ErrDeleted means that the handle's log was deleted. A new log with the same name is a different log. It also
	// matches ErrNotFound.
	ErrDeleted error = &sentinel{"log deleted", ErrNotFound}
	// ErrExists: a log of that name is there already.
	ErrExists error = &sentinel{"log exists", fs.ErrExist}
	// ErrClosed means that the client, writer, reader or node was closed; nothing was done.
	ErrClosed = errors.New("closed")
	// ErrUnavailable means that the service cannot handle the call now, and nothing was done. The same
	// call may succeed later.
	ErrUnavailable = errors.New("unavailable")
	// ErrMoved: the chain that would have carried the batch has ended. The batch may still have been stored. Send the
	// identical batch again: it is stored only once.
	ErrMoved = errors.New("log moved to another chain")
	// ErrUncertain means that the outcome is unknown; the entries may be in the log, or appear in it
	// later.
	ErrUncertain = errors.New("outcome unknown")
	// ErrUnknownProducer: the log does not know the producer, or has forgotten it. The outcome of its batches in flight is
	// unknown.
	ErrUnknownProducer = errors.New("unknown producer")
	// ErrStored: the batch was stored long ago; its LSNs are forgotten. It
	// will not be stored again.
	ErrStored = errors.New("already stored")
	// ErrInvalid means that the call itself is malformed; the message says how.
	ErrInvalid = errors.New("invalid")
	// ErrLogClosed: the log was closed, and accepts no more entries. It also matches
	// ErrInvalid.
	ErrLogClosed error = &sentinel{"the log was closed", ErrInvalid}
	// ErrKey means that the node cannot get the key of an encrypted log until an operator acts. The text says why: the
	// key is missing, the master key is wrong, or the node has no key store. No entry is lost by this, and nothing was
	// done. It also matches ErrInvalid, which ends a call in every version of the client. A key store that does not
	// answer is ErrUnavailable instead.
	ErrKey error = &sentinel{"no usable key", ErrInvalid}
	// ErrErased means that the log's key was destroyed on purpose, so its entries can never be read again. It also
	// matches ErrKey.
	ErrErased error = &sentinel{"no usable key, for good", ErrKey}
	// ErrArchived means that the call needs an object that the store has moved to an archive storage class. The text
	// names it. No entry is lost, and the call works again once an operator has restored the object. It also matches
	// ErrInvalid, which ends a call in every version of the client.
	ErrArchived error = &sentinel{"archived", ErrInvalid}
	// ErrReadOnly means that the call would change something, or needs the writer, and the instance is read-only.
	// Nothing was done. It also matches ErrInvalid, which ends a call in every version of the client.
	ErrReadOnly error = &sentinel{"this instance is read-only: send the call to the node that writes its bucket", ErrInvalid}
	// ErrForbidden: the node refuses the call for every caller, always or because of its configuration.
	ErrForbidden = errors.New("forbidden")
	// ErrNotAllowed means that the caller's permissions do not cover the call. Nothing was done, and a
	// retry does not help.
	ErrNotAllowed = errors.New("not allowed")
	// ErrUnauthenticated means that the token or certificate is missing, unknown, expired or revoked; the message says
	// which. It also matches ErrNotAllowed.
	ErrUnauthenticated error = &sentinel{"not authenticated", ErrNotAllowed}
	// ErrGCPaused: garbage collection is paused, so no cycle was begun.
	ErrGCPaused = errors.New("garbage collection is paused")
)

// sentinel is an error that also matches another one, without including that one's text.
type sentinel struct {
	text string
	is   error
}

func (e *sentinel) Error() string { return e.text }
func (e *sentinel) Unwrap() error { return e.is }

// FencedError reports that a newer producer or exclusive writer has taken over. Nothing was stored.
type FencedError struct {
	What       string // "producer epoch", "generation", "term" or "cursor epoch"
	Have, Want uint64 // the caller's value, and the log's current one
}

func (e *FencedError) Error() string {
	if e.What == "cursor epoch" {
		return fmt.Sprintf("fenced: the cursor is at epoch %d, not %d: it has a newer reader, or was set", e.Want, e.Have)
	}
	if e.What == "importer" {
		return "fenced: another importer has opened the log"
	}
	if e.What == "term" && e.Have == 0 {
		return fmt.Sprintf("fenced: the log is at term %d, and an exclusive writer must give that term or a higher one", e.Want)
	}
	if e.What == "generation" && e.Have == 0 {
		return fmt.Sprintf("fenced: an exclusive writer took the log (generation %d); "+
			"ordinary writers can be opened after wpd log release LOG --exclusive (Go: Log.ReleaseExclusive)", e.Want)
	}
	return fmt.Sprintf("fenced: %s %d is over, the log is at %d", e.What, e.Have, e.Want)
}

// TailError reports that the tail did not match IfTail. Nothing was stored.
type TailError struct {
	Want fragment.LSN // what IfTail was given
	Tail fragment.LSN // the LSN that the entry would have got
}

func (e *TailError) Error() string {
	return fmt.Sprintf("tail is %d, not %d", e.Tail, e.Want)
}

// TrimmedError reports that the LSN was trimmed; First is the oldest retained LSN.
type TrimmedError struct {
	LSN, First fragment.LSN // the LSN that was asked for, and the oldest retained one
}

func (e *TrimmedError) Error() string {
	return fmt.Sprintf("LSN %d is trimmed, the first left is %d", e.LSN, e.First)
}

// BeyondTailError reports that a position is past the durable tail.
type BeyondTailError struct {
	LSN, Tail fragment.LSN // the LSN that was asked for, and the one after the last durable entry
	// Restored says that the position is from before the cluster was restored from an older copy.
	// Tail is then where that copy ended. The LSNs from there on belong to new entries.
	Restored bool
}

func (e *BeyondTailError) Error() string {
	if e.Restored {
		return fmt.Sprintf("the cluster was restored from an older copy, which lacked LSNs [%d, %d); new entries get the LSNs from %[1]d on", e.Tail, e.LSN)
	}
	return fmt.Sprintf("LSN %d is beyond the durable tail %d", e.LSN, e.Tail)
}

// SequenceError reports that a batch did not continue its producer's sequence, or came again with
// other bytes. Nothing was stored.
type SequenceError struct {
	Have     uint64 // the first sequence of the batch
	Last     uint64 // the producer's last stored sequence
	Conflict bool   // Have is already stored, with different bytes
	ID       string // of an atomic append; empty for other appends
}

func (e *SequenceError) Error() string {
	switch {
	case e.ID != "" && e.Conflict:
		return fmt.Sprintf("the id %q has committed an atomic append with other entries or logs as sequence %d; a new append needs another id or a higher sequence", e.ID, e.Have)
	case e.ID != "":
		return fmt.Sprintf("the id %q has committed sequence %d, so an atomic append with sequence %d is too old", e.ID, e.Last, e.Have)
	case e.Conflict:
		return fmt.Sprintf("sequence %d is stored with other bytes (the producer is at %d)", e.Have, e.Last)
	}
	return fmt.Sprintf("sequence %d does not follow %d, the producer's last", e.Have, e.Last)
}

// LimitError: something is over a limit. Nothing was done.
type LimitError struct {
	What         string // what is limited, in human-readable form
	Limit, Value uint64 // the most that is allowed, and what the call needed
}

func (e *LimitError) Error() string {
	text := fmt.Sprintf("%s: %d is over the limit of %d", e.What, e.Value, e.Limit)
	if e.What == "named producers of a log" {
		text += " (named_producers_max); delete unused ones with wpd log delete-producer (Go: Log.DeleteProducer), " +
			"or let them expire with wpd log set --producer-expiry (Go: LogConfig.ProducerExpiry)"
	}
	return text
}

// WrongClusterError: the node belongs to a different cluster than the one that the client first connected to, so the
// client's log ids mean other logs there. Nothing was done.
type WrongClusterError struct {
	Have string // UUID of the node's cluster
}

func (e *WrongClusterError) Error() string {
	return fmt.Sprintf("the node that answers belongs to another cluster, %s: dial again", e.Have)
}

// BusyError: the service has too much to do; nothing was done. The same call may succeed after a while. It matches
// ErrUnavailable.
type BusyError struct {
	What       string        // what is overloaded
	RetryAfter time.Duration // when to try again; 0: the caller decides
}

func (e *BusyError) Error() string { return "unavailable: " + e.What }
func (e *BusyError) Unwrap() error { return ErrUnavailable }

// ElsewhereError: another node writes the log, and nothing was done here. Repeat the call at that node, with the identical
// batch if it is an append. It matches ErrMoved.
type ElsewhereError struct {
	Node string // identity of the node that writes the log
	Addr string // where it serves; empty: not known
}

func (e *ElsewhereError) Error() string {
	if e.Addr == "" {
		return "the log is written by node " + e.Node
	}
	return fmt.Sprintf("the log is written by node %s, at %s", e.Node, e.Addr)
}

func (e *ElsewhereError) Unwrap() error { return ErrMoved }

// LagError: what the node knows of the log is older than the caller's MaxLag allows. Another node may know more. It matches
// ErrUnavailable.
type LagError struct {
	Age    time.Duration // time since the node's state was known to be current
	MaxLag time.Duration
}

func (e *LagError) Error() string {
	return fmt.Sprintf("what this node knows of the log is %v old, at most %v was asked for", e.Age, e.MaxLag)
}

func (e *LagError) Unwrap() error { return ErrUnavailable }

// StaleError reports that another caller changed the configuration in the meantime, or has saved a
// newer snapshot.
type StaleError struct {
	What       string // what has changed, in human-readable form
	Have, Want uint64 // the caller's version, and the current one
}

func (e *StaleError) Error() string {
	if e.What == "newest snapshot" {
		return fmt.Sprintf("a snapshot of the entries before LSN %d is older than the log's newest, which has those before LSN %d", e.Have, e.Want)
	}
	return fmt.Sprintf("%s is at %d, not %d: changed in between", e.What, e.Want, e.Have)
}

// HeldError reports that a hold prevents the trim or the deletion. Nothing was done.
type HeldError struct {
	Log  string // the log's name
	Hold Hold   // of its holds, the one that keeps the most
}

func (e *HeldError) Error() string {
	if e.Hold.Name == SnapshotHold {
		return fmt.Sprintf("the newest snapshot of log %q needs the entries from LSN %d on: save a newer one, or delete it (wpd log snapshot delete %[1]s)", e.Log, e.Hold.From)
	}
	if e.Hold.Name == RecoveryHold {
		topic, _, _ := strings.Cut(e.Log, "~") // all partitions have this hold
		return fmt.Sprintf("hold %q keeps log %q from LSN %d on: release it first (wpd gc resume --retention %s)", e.Hold.Name, e.Log, e.Hold.From, topic)
	}
	return fmt.Sprintf("hold %q keeps log %q from LSN %d on: release it first (wpd log release %[2]s %[1]s)", e.Hold.Name, e.Log, e.Hold.From)
}

// LevelError: the call needs a higher feature level than the cluster is at. Nothing was done.
type LevelError struct {
	Need, Have uint64 // the level that the call needs, and the cluster's
}

func (e *LevelError) Error() string {
	return fmt.Sprintf("this needs feature level %d, the cluster is at %d: once all nodes run this version, "+
		"wpd cluster upgrade (embedded: Node.UpgradeCluster) raises it", e.Need, e.Have)
}

// DataLossError: the entries [From, To) were acknowledged and can't be read any more. The entries before and after them are
// readable: continue at To.
type DataLossError struct {
	Log      fragment.LogID
	From, To fragment.LSN // the entries [From, To) are lost; continue at To
	Object   string       // the object that is missing or damaged, if it is known
	Err      error        // the cause
}

func (e *DataLossError) Error() string {
	if e.Object == "" {
		return fmt.Sprintf("data loss: log %d, LSNs [%d, %d): %v", e.Log, e.From, e.To, e.Err)
	}
	return fmt.Sprintf("data loss: log %d, LSNs [%d, %d), object %s: %v", e.Log, e.From, e.To, e.Object, e.Err)
}

func (e *DataLossError) Unwrap() error { return e.Err }
