package api

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// TransactionWait is how long a read at the default level waits for the transactions that were open when it began.
const TransactionWait = 20 * time.Second

// These offers end the errors of calls at the default level. Every client prints them. Over HTTP, a read always needs
// its log's writer node.
const (
	offer = "; to accept a result that may lack acknowledged entries, use --linearizable=false " +
		"(in Go: AllowStale, or a method such as KnownLogs; in a library: linearizable: false; in gRPC: allow_stale; "
	offerInOutage      = offer + "in an HTTP listing: strict=false)"
	offerAtTransaction = offer + "over HTTP: strict=false)"
)

// CutStaleOffer returns the text of an error without the way to accept less, and reports whether it had that.
func CutStaleOffer(text string) (rest string, found bool) {
	rest = strings.NewReplacer(offerInOutage, "", offerAtTransaction, "").Replace(text)
	return rest, rest != text
}

// DefaultLevel is the level of a caller that has asked for none.
func DefaultLevel() Level { return Level{Linearizable: true, ByDefault: true} }

// OrDefaultLevel returns l with the default level, unless it asks for a freshness of its own.
func OrDefaultLevel(l Level) Level {
	if !l.Linearizable && l.AtLeast == 0 && l.MaxLag == 0 && !l.Uploaded {
		l.Linearizable = true
		l.ByDefault = true
	}
	return l
}

// WaitBriefly is a wpd.ReadOption for a read with AtLeast. It waits for open transactions as the default level does.
func WaitBriefly(o *ReaderOptions) { o.Request.Level.ByDefault = true }

// AcceptsEarlyEnd reports whether the caller has accepted a read that ends before acknowledged entries.
func (o ReaderOptions) AcceptsEarlyEnd() bool {
	level := o.Request.Level
	onlyAtLeast := level.AtLeast != 0 && level.MaxLag == 0
	return !o.Strict && (o.AllowStale || onlyAtLeast)
}

// MayEndBelowTail reports whether a read at the default level has an end of its own, which may need no confirmation.
func MayEndBelowTail(r ReadRequest) bool {
	confirms := r.Level.ByDefault && r.Level.Linearizable && !r.Follow
	startsByTail := r.From == FromTail || r.From == FromLast
	bounded := r.To != 0 || r.Limit != 0 || r.Until != 0
	return confirms && bounded && !startsByTail
}

// OfferStale names the way to ask for less, if err may come from a confirmation that has failed.
func OfferStale(err error) error {
	if !errors.Is(err, ErrUnavailable) || errs.Has[*BusyError](err) {
		return err
	}
	return fmt.Errorf("%w%s", err, offerInOutage)
}

// OpenTransactionError says that a read has stopped before the log's tail, because a transaction is still open there.
type OpenTransactionError struct {
	LSN fragment.LSN // where the read has stopped

	// These are set only if the read has waited for the transaction.
	Log   string // the log's name
	LogID fragment.LogID
	// Transactions has the ids of the transactions, separated by commas, as far as the caller may see them.
	Transactions string
}

func (e *OpenTransactionError) Error() string {
	if e.Log == "" {
		return fmt.Sprintf("the read ends at LSN %d, before an open transaction; a read that is linearizable or follows gets the later entries", e.LSN)
	}
	which := "a transaction"
	if e.Transactions != "" {
		which = "transaction " + e.Transactions
	}
	return fmt.Sprintf("the read of log %s has waited %v at LSN %d for %s, which is still open; wait for its end or abort it (wpd transaction list --log %[1]s)%[5]s",
		e.Log, TransactionWait, e.LSN, which, offerAtTransaction)
}
