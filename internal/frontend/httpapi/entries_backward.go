package httpapi

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// A backward read of /v1/entries is one page. It is read whole before it is sent, so a header can say where the next begins.

// backwardLimitMax bounds the entries of a page. Its bytes are bounded by lonePartBytes.
const backwardLimitMax = 1000

// checkBackward is checkForward for a request with the parameter backward.
func (q entriesRequest) checkBackward() error {
	switch {
	case q.follow:
		return badRequest("a backward read cannot follow; from=-50 with follow or live=sse gives the last 50 entries and then the new ones")
	case q.start.From == api.FromEarliest || q.start.From == api.FromLast:
		return badRequest("a backward read starts at tail, an LSN, an offset or a time; limit sets the number of entries")
	case q.limit == 0 || q.limit > backwardLimitMax:
		return badRequest("a backward read is one page, and needs a limit from 1 to %d; Stream-Next-Offset is the from of the next page", backwardLimitMax)
	case q.start.From == api.FromLSN && uint64(q.to) > q.start.N:
		return badRequest("to is %d, which a backward read from %d never reaches", q.to, q.start.N)
	}
	return nil
}

// endsAtTrim reports whether an error only says that nothing older is left. Retention overtakes every page that stays
// open, and a 410 would tell that page to drop what it has. A read with to has asked for the trimmed entries.
func (q entriesRequest) endsAtTrim(err error) bool {
	return q.to == 0 && errs.Has[*api.TrimmedError](err)
}

// serveBackward answers with a page, newest first.
func (e *entriesRead) serveBackward(w http.ResponseWriter, r *http.Request, q entriesRequest) error {
	err := e.s.on(r.Context(), e.name, func(ctx context.Context, st stream) error { return e.openBackward(ctx, st, q) })
	if q.endsAtTrim(err) {
		e.setLife(w.Header())
		_ = newLinesWriter(w, r).write(nil, true) // fails only if the client has left
		return nil
	}
	if err != nil {
		return err
	}
	defer e.scan.Close()
	if q.where != "" {
		e.scan.SetQuota(auth.From(r.Context()).ReadQuota())
	}
	if e.st.Compacted {
		e.warner.deletions.StartBackward(q.start.From, e.scan.Position())
	}
	err = e.fillBackward(r.Context())
	if q.endsAtTrim(err) {
		err = io.EOF
	}
	ended := err == io.EOF && e.left > 0
	if replaced := e.warner.deletions.ReplacedBackward(e.scan.ReplacedTo()); replaced != nil && ended && e.warner.strict {
		return conflict("%v", replaced)
	}
	// An error behind some entries is left for the next request to meet.
	if err != nil && err != io.EOF && e.lines.Len() == 0 {
		return e.st.explainBackward(err)
	}
	h := w.Header()
	e.setLife(h)
	next := e.scan.Position()
	reachedTo := q.to != 0 && next <= q.to
	reachedFirst := q.to == 0 && next <= e.st.First
	if !ended && !reachedTo && !reachedFirst {
		h.Set("Stream-Next-Offset", e.warner.offset(e.st, next))
	}
	startsEarly := q.start.From == api.FromTail && !e.warner.strict && e.state.Unstable > 0
	e.warner.setHeaders(h, startsEarly, e.state)
	if warnings := warningsOf(e.scan); warnings != "" {
		h.Set("Filter-Warnings", warnings)
	}
	e.scan.Release()
	out := newLinesWriter(w, r)
	if e.large == nil || e.sendLarge(out) == nil {
		_ = out.write(e.lines.Bytes(), true) // fails only if the client has left
	}
	return nil
}

func (e *entriesRead) openBackward(ctx context.Context, st stream, q entriesRequest) (err error) {
	if e.st, err = e.checkStart(ctx, st, q); err != nil {
		return err
	}
	e.warner = q.warner
	e.to = math.MaxInt64
	tail := e.state.Tail
	if e.warner.strict { // the scan waits for the open transactions
		tail += e.state.Unstable
	}
	read := api.ReadRequest{
		Log: st.ID, Backward: true, From: q.start.From, Value: q.start.N, To: q.to, Limit: q.limit,
		Level: api.Level{AtLeast: tail - 1, ByDefault: true}, Memory: &e.memory,
	}
	switch read.From {
	case api.FromTail:
		read.From, read.Value = api.FromLSN, uint64(tail)
	case api.FromTime:
		read.Time = q.startTime()
	}
	e.scan, err = q.openScan(ctx, e.s.cfg.Logs, read)
	return e.unlessBehind(err)
}

// fillBackward adds the lines of the page. It returns io.EOF if the scan has ended.
func (e *entriesRead) fillBackward(ctx context.Context) error {
	most, began := e.hold.Fair(lonePartBytes), time.Now()
	ctx, cancel := context.WithTimeout(ctx, api.TransactionWait+callTimeout)
	defer cancel()
	gate, releaseFetch := e.s.limitFetches(ctx)
	defer releaseFetch()
	e.memory.FetchGate = gate
	for e.lines.Len() < most && time.Since(began) < heartbeat && e.s.ctx.Err() == nil {
		page, err := e.scan.Next(ctx)
		if err != nil {
			return err
		}
		if full, err := e.addLines(ctx, page.Matches, releaseFetch); full || err != nil {
			return err
		}
	}
	return nil
}

// explainBackward is explain for a backward read.
func (st stream) explainBackward(err error) error {
	const advice = "; the older entries go on at offset "
	if loss, ok := errors.AsType[*api.DataLossError](err); ok {
		return &explainedError{err, advice + st.offset(loss.From)}
	}
	if value, ok := errors.AsType[*largevalue.UnexpectedError](err); ok {
		return &explainedError{err, advice + st.offset(value.LSN)}
	}
	return st.explain(err)
}

// startOfLast returns the LSN from which on a log has n entries before its tail. It counts back from the tail that the
// response knows, because the log may have grown since.
func (s *Server) startOfLast(ctx context.Context, st stream, tail fragment.LSN, n uint64) (fragment.LSN, error) {
	gate, release := s.limitFetches(ctx)
	defer release()
	scan, err := filter.Open(ctx, s.cfg.Logs, api.FilterRequest{
		Log: st.ID, Backward: true, From: api.FromLSN, Value: uint64(tail), Limit: n, CountOnly: true,
		Level: api.Level{AtLeast: tail - 1, ByDefault: true}, Memory: &api.ReadMemory{FetchGate: gate},
	})
	if err != nil {
		return 0, err
	}
	defer scan.Release()
	for err == nil || errs.Has[*api.DataLossError](err) { // the response reports a loss
		_, err = scan.Next(ctx)
	}
	if err != io.EOF {
		return 0, err
	}
	return scan.Position(), nil
}
