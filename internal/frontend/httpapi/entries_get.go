package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/streams"
)

// setLife names the log that the LSNs of a response belong to.
func (st stream) setLife(h http.Header) {
	h.Set("Log-Life", st.life().String())
	st.setPartitions(h)
}

// entriesRead is a response of GET /v1/entries.
type entriesRead struct {
	s      *Server
	st     stream
	life   string // of st, for the ids of events
	state  streams.Result
	scan   *filter.Scan
	memory api.ReadMemory // of scan; each fill sets its own gate
	to     fragment.LSN   // where the read ends at the latest
	left   uint64         // entries until the limit
	follow bool
	name   string // of the log
	paged  bool   // to is where the limit ends, and more entries follow

	events       bool         // see entries_events.go
	backlogEnd   fragment.LSN // where the event caught_up is due
	toldCaughtUp bool

	warner      warner
	toStable    bool  // the read was to go on where an open transaction ends it
	stillOpen   error // why the wait for that transaction has failed; nil: it began after the read
	waitsLate   bool  // the read waits for open transactions only if it gets to them
	headersSent bool
	firstPage   *api.Deletions // those of warner after the first page; nil before it

	hold  *listenerbudget.Hold
	held  int
	lines bytes.Buffer
	large *api.Match // follows lines, and is encoded while it is sent; nil: none
}

// getEntries serves a log as the JSON Lines of wpd read -o json.
func (s *Server) getEntries(w http.ResponseWriter, r *http.Request) error {
	q, err := parseEntriesRequest(r.URL.RawQuery, r.Header, time.Now())
	if errors.Is(err, errEventsEnded) {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if err != nil {
		return err
	}
	e := &entriesRead{s: s, name: r.PathValue("name"), follow: q.follow, events: q.events, left: cmp.Or(q.limit, math.MaxUint64), hold: s.holdResponse(r.Context())}
	defer e.hold.Release()
	if q.backward {
		return e.serveBackward(w, r, q)
	}
	// Such a response names no end in its headers, and its limit may end it anywhere.
	e.waitsLate = q.warner.strict && q.limit != 0 && q.selects() && !q.follow && r.Method != http.MethodHead
	if err := e.openComplete(r, q); err != nil {
		return err
	}
	defer e.scan.Close()
	if q.where != "" {
		e.scan.SetQuota(auth.From(r.Context()).ReadQuota())
	}
	start, next := e.scan.Position(), e.end(q)
	headOnly := r.Method == http.MethodHead
	if headOnly {
		e.left = 0
	}
	// An error before the first entry gets its status.
	err = e.fill(r.Context(), openPartBytes)
	if err == nil && e.lines.Len() == 0 && e.large == nil && e.atTransaction() {
		if err = e.passTransactions(r.Context()); err == nil {
			err = e.fill(r.Context(), openPartBytes)
		}
	}
	namesEnd := !q.follow && (q.limit == 0 || !q.selects()) // else the end is not known yet
	if namesEnd && !headOnly {
		next = e.end(q) // later than before if fill has passed chunks
		e.to = min(e.to, next)
	}
	if err == nil && e.done() {
		err = e.checkCutShort()
	}
	if err != nil && e.lines.Len() == 0 {
		return e.st.explain(err)
	}
	h := w.Header()
	e.setLife(h)
	if namesEnd {
		e.st.setPosition(h, next, e.state.Closed && next >= e.state.Tail)
		h.Set("Stream-Next-Offset", e.warner.offset(e.st, next))
	}
	e.warner.setHeaders(h, e.toStable && (e.left > 0 || headOnly), e.state)
	e.headersSent = true
	if warnings := warningsOf(e.scan); warnings != "" && e.done() { // later entries might withdraw them
		h.Set("Filter-Warnings", warnings)
	}
	if !q.events {
		e.serve(r, newLinesWriter(w, r), err)
		return nil
	}
	// The first id makes a client that is cut off before any entry resume here, and not at a later tail.
	out := newEventsWriter(w)
	if out.write(e.positionEvent("position", start, ""), false) == nil {
		e.serve(r, out, err)
	}
	return nil
}

// openComplete opens the read. If open transactions would end a strict one early, it waits for them and opens it again.
// A wait in vain fails the read only when that gets to the transaction.
func (e *entriesRead) openComplete(r *http.Request, q entriesRequest) error {
	open := func(ctx context.Context, st stream) error { return e.open(ctx, r, st, q) }
	err := e.s.on(r.Context(), e.name, open)
	if err != nil || !e.toStable || !e.warner.strict || r.Method == http.MethodHead {
		return err
	}
	needed := e.state
	if q.to != 0 {
		needed.Unstable = min(needed.Unstable, q.to-needed.Tail)
	}
	if e.stillOpen = e.s.awaitTransactions(r.Context(), e.st, needed); e.stillOpen != nil {
		return nil
	}
	_ = e.scan.Close() // it only frees
	return e.s.on(r.Context(), e.name, open)
}

// atTransaction reports whether a read with waitsLate has got to an open transaction.
func (e *entriesRead) atTransaction() bool { return e.waitsLate && e.caughtUp() && !e.done() }

// passTransactions waits for the transactions that were open before the read's end.
func (e *entriesRead) passTransactions(ctx context.Context) error {
	e.scan.Release()
	e.state.Unstable = e.to - e.state.Tail
	if err := e.s.awaitTransactions(ctx, e.st, e.state); err != nil {
		return err
	}
	e.state.Tail = e.to
	e.state.Unstable = 0
	return nil
}

// end returns the LSN at which the read ends, unless it leaves out further entries.
func (e *entriesRead) end(q entriesRequest) fragment.LSN {
	next := max(e.to, e.scan.Position())
	if q.limit != 0 && !e.st.Compacted && !e.state.Skips { // otherwise e.to is the end of the limit
		next = min(next, e.scan.Position()+fragment.LSN(e.left))
	}
	return next
}

// checkStart gets the log's state, and checks that the request's position belongs to it.
func (e *entriesRead) checkStart(ctx context.Context, st stream, q entriesRequest) (_ stream, err error) {
	from := position{next: fragment.LSN(q.start.N), life: q.life}
	if q.start.From != api.FromLSN { // only an LSN can be known to lie before a fork point or a restore
		from = position{next: math.MaxInt64, life: life{log: q.life.log}}
	}
	if e.state, err = e.s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Renew: st.renews()}); err != nil {
		return st, err
	}
	// The check comes after the tail, so that it sees every append that has passed the position.
	if _, err := e.s.locate(ctx, st, from); errors.Is(err, errOtherLife) || errors.Is(err, errOtherHistory) {
		return st, fmt.Errorf("%w, which here is from=earliest", err)
	} else if err != nil {
		return st, err
	}
	st = st.asOf(e.state)
	return st, q.warner.checkWhole(st, q.follow)
}

func (e *entriesRead) open(ctx context.Context, r *http.Request, st stream, q entriesRequest) (err error) {
	if st, err = e.checkStart(ctx, st, q); err != nil {
		return err
	}
	read := q.read(st, e.state)
	if q.start.From == api.FromLast && q.start.N < uint64(e.state.Tail-min(e.state.Tail, st.First)) {
		// The count of many entries may outlast the timeout of a call.
		start, err := e.s.startOfLast(r.Context(), st, e.state.Tail, q.start.N)
		if err == nil {
			read.From, read.Value = api.FromLSN, uint64(start)
		} else if !errs.Has[*api.TrimmedError](err) {
			return e.unlessBehind(err)
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
	}
	mayHaveGaps := st.Compacted || e.state.Skips
	plainPage := q.limit != 0 && !q.selects() && !q.follow
	full := false
	if mayHaveGaps && plainPage {
		end := read.To
		if read.To, full, err = e.s.endOfLimit(ctx, read, e.state.Skips); err != nil {
			return err
		}
		e.paged = read.To < end
	}
	if e.waitsLate {
		end := e.state.Tail + e.state.Unstable
		read.To = min(cmp.Or(q.to, end), end)
	}
	e.st, e.to = st, cmp.Or(read.To, math.MaxInt64)
	e.life = st.life().String()
	e.warner = q.warner
	e.backlogEnd = e.state.Tail
	if q.warner.strict { // acknowledged entries may lie behind an open transaction
		e.backlogEnd += e.state.Unstable
	}
	wantsMore := !full && (q.to == 0 || q.to > e.to)
	e.toStable = wantsMore && heldAt(e.to, e.state) && !q.follow
	read.Memory = &e.memory
	e.scan, err = q.openScan(ctx, e.s.cfg.Logs, read)
	if q.start.From == api.FromLast && errs.Has[*api.TrimmedError](err) { // since the log was found
		read.From, read.Value = api.FromEarliest, 0
		e.scan, err = q.openScan(ctx, e.s.cfg.Logs, read)
	}
	return e.unlessBehind(err)
}

// unlessBehind returns the error of opening a scan. A position beyond this node's tail may lie before the writer's.
func (e *entriesRead) unlessBehind(err error) error {
	if beyond, ok := errors.AsType[*api.BeyondTailError](err); ok && beyond.LSN <= e.state.Tail {
		return fmt.Errorf("%w: this node is behind: %v", api.ErrUnavailable, err)
	}
	return err
}

// caughtUp reports whether the read has all entries that are known to exist.
func (e *entriesRead) caughtUp() bool { return e.scan.Position() >= e.state.Tail }

func (e *entriesRead) done() bool {
	return e.left == 0 || e.scan.Position() >= e.to || e.state.Closed && e.caughtUp()
}

// checkCutShort fails a strict read that is done because of an open transaction, or inside the cleaned part.
func (e *entriesRead) checkCutShort() error {
	switch {
	case !e.warner.strict || e.left == 0:
	case e.toStable && e.stillOpen != nil:
		return e.stillOpen
	case !e.paged && e.scan.ReplacedTo() > e.to:
		return conflict("%v", &wpd.ReplacedValuesError{LSN: e.to, CleanedTo: e.scan.ReplacedTo()})
	}
	return nil
}
