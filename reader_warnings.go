package wpd

import (
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// OpenTransactionError says that a read has stopped before the log's tail, because a transaction is
// still open there. Later entries may be acknowledged already. By default, it comes after a wait of
// 20 s. With AllowStale or AtLeast it comes at once, as a warning unless the read has Strict.
//
// Its definition:
//
//	type OpenTransactionError struct {
//		LSN LSN // where the read has stopped
//
//		// These are set only if the read has waited for the transaction.
//		Log   string // the log's name
//		LogID LogID
//		// Transactions has the ids of the transactions, separated by commas, as far as the caller may see them.
//		Transactions string
//	}
//
//	func (e *OpenTransactionError) Error() string
type OpenTransactionError = api.OpenTransactionError

// UnconfirmedTailError says that a read has ended at the last uploaded entry of a journal log, because the log's
// writer did not answer. Later entries may be acknowledged already. Only a read with AllowStale or
// AtLeast gets it, as a warning unless it has Strict. Any other fails with ErrUnavailable, or waits if it follows.
type UnconfirmedTailError struct {
	LSN LSN // where the read has ended
}

func (e *UnconfirmedTailError) Error() string {
	return fmt.Sprintf("the read ends at LSN %d, but journals may have later acknowledged entries: the log's writer does not answer; read on when it or its successor does", e.LSN)
}

// MissedDeletionsError says that compaction by key has removed tombstones before a reader got to
// them. A table that was built from the earlier entries may keep deleted keys, and must be rebuilt
// from Earliest. With AllowIncomplete it is a warning, unless the read has Restore.
//
// Its definition:
//
//	type MissedDeletionsError struct {
//		LSN       LSN    // the reader's position
//		Tombstone LSN    // the last one that has expired
//		Log       string // the log's name, in a read of a prefix
//	}
//
//	func (e *MissedDeletionsError) Error() string
type MissedDeletionsError = api.MissedDeletionsError

// Strict ends a read with an *OpenTransactionError, an *UnconfirmedTailError, a *MissedDeletionsError or a
// *ReplacedValuesError if it lacks entries. The reader's position stays before those. It is the default,
// except that AllowStale and AtLeast accept the first two.
//
// A strict read also fails with ErrInvalid if the Log has the name of a topic that has grown from one partition: open
// each partition, as in "views~0". Without Follow, so does one of a log whose restore has not finished.
func Strict() ReadOption {
	return func(o *api.ReaderOptions) { o.Strict, o.AllowIncomplete = true, false }
}

// AllowIncomplete turns the errors of Strict into warnings, and reads what there is of a grown topic's partition 0 or of an
// unfinished restore. It is for a reader that builds no state from the log.
// It does not shorten the wait for open transactions, or accept its failure: AllowStale does.
func AllowIncomplete() ReadOption {
	return func(o *api.ReaderOptions) { o.Strict, o.AllowIncomplete = false, true }
}

// OnWarning makes Next and NextBatch call f with each warning: see AllowIncomplete. Without
// it, warnings are in Reader.Warnings, and are logged: see WithLogger.
func OnWarning(f func(error)) ReadOption { return func(o *api.ReaderOptions) { o.OnWarning = &f } }

// TombstonesFrom returns the second argument of Resume. It is 0, except in a read that began without earlier
// entries and has not left the cleaned part of a log: that reader holds no value which a tombstone below this LSN deletes.
func (r *Reader) TombstonesFrom() LSN {
	x := r.restorer
	switch {
	case x == nil:
		return r.warner.deletions.ToResume(r.pos)
	case x.loaded:
		return 0
	}
	return x.deletions.ToResume(r.pos)
}

// Warnings returns human-readable messages that say why the read may lack entries: an open transaction or an
// unreachable writer has ended it, or compaction has removed them (see AllowIncomplete). It also describes likely mistakes
// in the expression of Where: a field that no entry has had so far, or a number that is compared with a string.
// Check it before a commit.
func (r *Reader) Warnings() []string {
	var all []string
	if r.filter != nil {
		all = slices.Clone(r.filter.page.Warnings)
	}
	for _, warning := range r.warner.last {
		if warning != nil {
			all = append(all, warning.Error())
		}
	}
	return all
}

type warningKind int

const (
	missedDeletions warningKind = iota
	openTransaction
	unconfirmedTail
	replacedValues
	chunksCounted
	warningKinds
)

// warningInterval is how often a Log logs each kind of warning at most. A program that polls
// would otherwise log with each read.
const warningInterval = time.Minute

// warningTimes has the Unix time at which each kind of warning was last logged.
type warningTimes [warningKinds]atomic.Int64

// warner tells the caller of one read what that lacks.
type warner struct {
	log       *Log
	options   api.ReaderOptions
	deletions *api.Deletions
	last      [warningKinds]error

	cleanedTo       LSN  // the end of the cleaned part, if the read has passed a removed entry
	callerChecksEnd bool // see api.WithDeletions
}

func newWarner(l *Log, p Position, o api.ReaderOptions) warner {
	deletions := o.Deletions
	if deletions == nil {
		deletions = &api.Deletions{}
	}
	if p.tombstonesFrom != 0 {
		deletions.NeededFrom = p.tombstonesFrom
	}
	deletions.Start(p.from)
	return warner{log: l, options: o, deletions: deletions, callerChecksEnd: o.Deletions != nil}
}

// checkDeletions is called before the reader takes the entries from an LSN on. An error ends the read.
func (w *warner) checkDeletions(at LSN, part api.CleanedPart) error {
	if !w.deletions.Observe(at, part) {
		return nil
	}
	return w.warn(missedDeletions, &MissedDeletionsError{LSN: at, Tombstone: part.DroppedTombstone})
}

// end returns the error for a read whose stream has ended at an LSN.
func (w *warner) end(at LSN, atTransaction, tailUnconfirmed bool) error {
	if tailUnconfirmed {
		if err := w.warn(unconfirmedTail, &UnconfirmedTailError{LSN: at}); err != nil {
			return err
		}
	}
	// A linearizable read has waited for all transactions but those that began after it.
	if !atTransaction || w.options.Request.Level.Linearizable {
		return io.EOF
	}
	if err := w.warn(openTransaction, &OpenTransactionError{LSN: at}); err != nil {
		return err
	}
	return io.EOF
}

// warn passes a warning on, or returns it if the read is strict.
func (w *warner) warn(kind warningKind, warning error) error {
	wrongState := w.options.Restore != nil && kind == replacedValues
	endsEarly := kind == openTransaction || kind == unconfirmedTail
	accepted := w.options.AllowIncomplete || endsEarly && w.options.AcceptsEarlyEnd()
	if !accepted || wrongState {
		return warning
	}
	if f := w.options.OnWarning; f != nil && *f != nil {
		(*f)(warning)
		return nil
	}
	w.last[kind] = warning
	logged := &w.log.warned[kind]
	if logger := w.log.client.logger; logger != nil && time.Since(time.Unix(logged.Load(), 0)) >= warningInterval {
		logged.Store(time.Now().Unix())
		logger.Warn("a read may be incomplete", "log", w.log.name, "reason", warning)
	}
	return nil
}
