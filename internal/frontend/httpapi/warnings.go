package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/txn"
)

// warner tells a client that its read lacks entries: with an error or, with strict=false, in headers.
type warner struct {
	strict    bool
	deletions api.Deletions
}

// parseSwitch reads a parameter that is true if it has no value.
func parseSwitch(query url.Values, name string) (bool, error) {
	on, err := strconv.ParseBool(cmp.Or(query.Get(name), strconv.FormatBool(query.Has(name))))
	if err != nil {
		return false, badRequest("%s is %.40q; want true or false", name, query.Get(name))
	}
	return on, nil
}

// parseStrict reads the parameter strict, which is true unless a client turns it off.
func parseStrict(query url.Values) (bool, error) {
	if !query.Has("strict") {
		return true, nil
	}
	return parseSwitch(query, "strict")
}

// checkWhole refuses a strict read under the name of a topic that has grown, or of an unfinished restore.
func (w *warner) checkWhole(st stream, follow bool) error {
	if !w.strict {
		return nil
	}
	r := api.WholeRead(api.ReadRequest{Follow: follow}, st.name)
	if err := api.CheckWhole(r, st.name, st.Partitions, st.Restoring); err != nil {
		return conflict("%v", err)
	}
	return nil
}

// checkDeletions is called before a response takes the entries from an LSN on.
func (w *warner) checkDeletions(at fragment.LSN, part api.CleanedPart) error {
	w.deletions.Observe(at, part)
	if !w.strict || w.deletions.Missed == 0 {
		return nil
	}
	return &api.MissedDeletionsError{LSN: at, Tombstone: w.deletions.Missed}
}

// heldAt reports whether an open transaction holds back a reader that has got to an LSN.
func heldAt(next fragment.LSN, state streams.Result) bool {
	return state.Tail <= next && next < state.Tail+state.Unstable
}

// transactionGrace lets a wait for open transactions end with its own error, before a call's timeout does.
const transactionGrace = 5 * time.Second

// awaitTransactions waits for the transactions that hold back a stream in a state. Errors: *api.OpenTransactionError.
func (s *Server) awaitTransactions(ctx context.Context, st stream, state streams.Result) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	err := txn.AwaitEnded(ctx, s.cfg.Logs.Read, st.ID, state.Tail, state.Tail+state.Unstable)
	if err != nil && s.ctx.Err() != nil {
		return errShutdown
	}
	return err
}

// setHeaders warns the client of a response.
func (w *warner) setHeaders(h http.Header, held bool, state streams.Result) {
	if held {
		h.Set("Log-Open-Transaction", fmt.Sprint(state.Tail))
	}
	if w.deletions.Missed != 0 {
		h.Set("Log-Missed-Deletions", fmt.Sprint(w.deletions.Missed))
	}
}

// controlFields is setHeaders for a control event.
func (w *warner) controlFields(held bool, state streams.Result) (fields string) {
	if held {
		fields += fmt.Sprintf(`,"openTransaction":%d`, state.Tail)
	}
	if w.deletions.Missed != 0 {
		fields += fmt.Sprintf(`,"missedDeletions":%d`, w.deletions.Missed)
	}
	return fields
}

// offset is stream.offset for this read. While a read from the start is in the cleaned part, its
// offsets say which tombstones it needs. Otherwise each further page would look like a late reader.
func (w *warner) offset(st stream, next fragment.LSN) string {
	return string(w.appendOffset(nil, &st, next, st.life().String()))
}

// appendOffset adds an offset to b, like stream.appendOffset.
func (w *warner) appendOffset(b []byte, st *stream, next fragment.LSN, life string) []byte {
	return append(st.appendOffset(b, next, life), w.deletions.Ending(next)...)
}
