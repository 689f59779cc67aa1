package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/streams"
)

const (
	// A read keeps its place in the log while it writes only if there is memory to spare for the
	// slice that it is in. Otherwise it looks that up again for each part, so its parts are larger.
	openReadBytes = 8 << 20
	openPartBytes = 256 << 10
	lonePartBytes = 4 << 20
	// escapedBytes is the most that JSON makes of a byte, and lineBytes of an entry or header without any.
	escapedBytes, lineBytes = 6, 96
)

// entriesRequest is the query of GET /v1/entries.
type entriesRequest struct {
	start  syntax.Start
	life   life // that start is meant for
	to     fragment.LSN
	limit  uint64
	where  string
	follow bool
	warner warner

	largeValues bool // a large value is a line, and no error
}

// selects reports whether the read may leave out entries, so that its limit says nothing about its end.
func (q entriesRequest) selects() bool { return q.where != "" || q.largeValues }

func parseEntriesRequest(rawQuery string, now time.Time) (q entriesRequest, err error) {
	query, err := parseParameters(rawQuery, "from", "life", "to", "limit", "where", "follow", "strict", "large_values")
	if err != nil {
		return q, err
	}
	q.where = query.Get("where")
	if q.life, err = lifeIn(query); err != nil {
		return q, err
	}
	from := query.Get("from")
	if p, err := parsePosition(from); err == nil {
		q.start, q.life = syntax.Start{From: api.FromLSN, N: uint64(p.next)}, cmp.Or(p.life, q.life)
		q.warner.deletions.NeededFrom = p.neededFrom
	} else if query.Has("from") {
		if q.start, err = syntax.ParseStart(from, now.UTC()); err != nil {
			return q, badRequest("from is %.80q; %s; or a Stream-Next-Offset. In a URL, + is written %%2B", from, strings.Replace(err.Error(), "local time", "UTC", 1))
		}
		if q.start.From == api.FromLSN {
			_, q.warner.deletions.NeededFrom = cutNeededFrom(query.Get("life"))
		}
	}
	to, err := parseCount(query, "to", 1)
	if err == nil {
		q.limit, err = parseCount(query, "limit", 0)
	}
	if err != nil {
		return q, err
	}
	if q.follow, err = parseSwitch(query, "follow"); err != nil {
		return q, err
	}
	if q.warner.strict, err = parseStrict(query); err != nil {
		return q, err
	}
	if q.largeValues, err = parseSwitch(query, "large_values"); err != nil {
		return q, err
	}
	q.warner.deletions.Start(q.start.From)
	switch q.to = fragment.LSN(to); {
	case query.Has("where") && q.where == "":
		return q, badRequest("where is empty; want an expression such as json.status >= 500")
	case to != 0 && q.start.From == api.FromLSN && to < q.start.N:
		return q, badRequest("to is %d, which lies before from, %d", to, q.start.N)
	}
	return q, nil
}

// read returns the read of a log whose tail is known. It always follows, so that it waits for this
// node to learn of that tail. Its caller asks only for entries that exist.
func (q entriesRequest) read(st stream, state streams.Result) api.FilterRequest {
	tail := state.Tail
	r := api.ReadRequest{Log: st.ID, From: q.start.From, Value: q.start.N, To: q.to, Limit: q.limit, Follow: true, Level: api.Level{AtLeast: tail - 1}}
	switch {
	case r.From == api.FromTail:
		r.From, r.Value = api.FromLSN, uint64(tail)
	case r.From == api.FromLast && (state.Skips || q.largeValues),
		r.From == api.FromLast && st.CleanedTo != 0 && r.Value > uint64(tail-min(tail, st.CleanedTo)): // only the log can count these
	case r.From == api.FromLast && r.Value < uint64(tail-min(tail, st.First)): // the log may grow meanwhile
		r.From, r.Value = api.FromLSN, uint64(tail)-r.Value
	case r.From == api.FromLast:
		r.From, r.Value = api.FromEarliest, 0
	case r.From == api.FromTime:
		r.Time = fragment.Micros(max(q.start.Time.Add(time.Microsecond-1).UnixMicro(), 0))
	}
	if !q.follow {
		r.To = min(cmp.Or(q.to, tail), tail)
	}
	return api.FilterRequest{ReadRequest: r, Where: q.where}
}

// setLife names the log that the LSNs of a response belong to.
func (st stream) setLife(h http.Header) {
	h.Set("Log-Life", st.life().String())
	st.setPartitions(h)
}

// entriesRead is a response of GET /v1/entries.
type entriesRead struct {
	s      *Server
	st     stream
	state  streams.Result
	scan   *filter.Scan
	memory api.ReadMemory // of scan; each fill sets its own gate
	to     fragment.LSN   // where the read ends at the latest
	left   uint64         // entries until the limit
	follow bool
	name   string // of the log
	paged  bool   // to is where the limit ends, and more entries follow

	warner      warner
	toStable    bool  // the read was to go on where an open transaction ends it
	stillOpen   error // why the wait for that transaction has failed; nil: it began after the read
	waitsLate   bool  // the read waits for open transactions only if it gets to them
	headersSent bool
	firstPage   *api.Deletions // those of warner after the first page; nil before it

	hold  *listenerbudget.Hold
	held  int
	lines bytes.Buffer
	large *wpd.Entry // follows lines, and is encoded while it is sent; nil: none
}

// getEntries serves a log as the JSON Lines of wpd read -o json.
func (s *Server) getEntries(w http.ResponseWriter, r *http.Request) error {
	q, err := parseEntriesRequest(r.URL.RawQuery, time.Now())
	if err != nil {
		return err
	}
	e := &entriesRead{s: s, name: r.PathValue("name"), follow: q.follow, left: cmp.Or(q.limit, math.MaxUint64), hold: s.holdResponse(r.Context())}
	defer e.hold.Release()
	// Such a response names no end in its headers, and its limit may end it anywhere.
	e.waitsLate = q.warner.strict && q.limit != 0 && q.selects() && !q.follow && r.Method != http.MethodHead
	if err := e.openComplete(r, q); err != nil {
		return err
	}
	defer e.scan.Close()
	if q.where != "" {
		e.scan.SetQuota(auth.From(r.Context()).ReadQuota())
	}
	next := e.end(q)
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
	e.serve(r, newLinesWriter(w, r), err)
	return nil
}

// openComplete opens the read. If open transactions would end a strict one early, it waits for them and opens it again.
// A wait in vain fails the read only when that gets to the transaction.
func (e *entriesRead) openComplete(r *http.Request, q entriesRequest) error {
	open := func(ctx context.Context, st stream) error { return e.open(ctx, st, q) }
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

func (e *entriesRead) open(ctx context.Context, st stream, q entriesRequest) (err error) {
	from := position{next: fragment.LSN(q.start.N), life: q.life}
	if q.start.From != api.FromLSN { // only an LSN can be known to lie before a fork point or a restore
		from = position{next: math.MaxInt64, life: life{log: q.life.log}}
	}
	if e.state, err = e.s.cfg.Logs.Do(ctx, streams.Request{Log: st.ID, Renew: st.renews()}); err != nil {
		return err
	}
	// The check comes after the tail, so that it sees every append that has passed the position.
	if _, err := e.s.locate(ctx, st, from); errors.Is(err, errOtherLife) || errors.Is(err, errOtherHistory) {
		return fmt.Errorf("%w, which here is from=earliest", err)
	} else if err != nil {
		return err
	}
	st = st.asOf(e.state)
	if err := q.warner.checkWhole(st, q.follow); err != nil {
		return err
	}
	read := q.read(st, e.state)
	mayHaveGaps := st.Compacted || e.state.Skips
	plainPage := q.limit != 0 && !q.selects() && !q.follow
	full := false
	if mayHaveGaps && plainPage {
		end := read.To
		if read.To, full, err = e.s.endOfLimit(ctx, read.ReadRequest, e.state.Skips); err != nil {
			return err
		}
		e.paged = read.To < end
	}
	if e.waitsLate {
		end := e.state.Tail + e.state.Unstable
		read.To = min(cmp.Or(q.to, end), end)
	}
	e.st, e.to = st, cmp.Or(read.To, math.MaxInt64)
	e.warner = q.warner
	wantsMore := !full && (q.to == 0 || q.to > e.to)
	e.toStable = wantsMore && heldAt(e.to, e.state) && !q.follow
	read.Memory = &e.memory
	open := filter.OpenEntries
	if q.largeValues {
		open = filter.OpenValues
	}
	e.scan, err = open(ctx, e.s.cfg.Logs, read)
	if q.start.From == api.FromLast && errs.Has[*api.TrimmedError](err) { // since the log was found
		read.From, read.Value = api.FromEarliest, 0
		e.scan, err = open(ctx, e.s.cfg.Logs, read)
	}
	if err == nil && q.start.From == api.FromLast && e.scan.Position() > st.First {
		e.scan.CountedUpTo(e.state.Tail)
	}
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

// serve sends the lines that fill has made, and all that follow. err is what fill has returned.
func (e *entriesRead) serve(r *http.Request, out *linesWriter, err error) {
	ctx := r.Context()
	var tail *watch
	for sent := time.Now(); ; {
		if e.large != nil && e.sendLarge(out) != nil {
			return
		}
		if err == nil && e.done() {
			err = cmp.Or(e.checkOvertaken(ctx), e.checkCutShort())
		}
		if err == nil && e.s.ctx.Err() != nil && !e.done() {
			err = errShutdown
		}
		if e.follow && !e.done() && retries.FollowEntries.Retries(err) && e.s.ctx.Err() == nil {
			e.scan.Release()
			err = retries.FollowEntries.Sleep(ctx, 0)
		}
		if err != nil {
			e.fail(r, out, err)
			return
		}
		if e.lines.Len() == 0 && !e.done() && time.Since(sent) >= heartbeat {
			e.lines.WriteByte(' ') // keeps proxies from closing the connection, and is still JSON before the next line
		}
		stayOpen := !e.done() && !e.caughtUp() && e.hold.TryTakeSpare(openReadBytes)
		if !stayOpen {
			e.scan.Release()
			e.lines = *bytes.NewBuffer(bytes.Clone(e.lines.Bytes()))
			e.hold.Give(max(e.held-e.lines.Len(), 0))
		}
		if out.write(e.lines.Bytes(), e.done()) != nil || e.done() {
			return
		}
		if e.lines.Len() > 0 {
			sent = time.Now()
		}
		e.hold.Release()
		e.lines.Reset()
		part := openPartBytes
		if e.held = 0; !stayOpen {
			e.lines, part = bytes.Buffer{}, lonePartBytes
		}
		if e.atTransaction() {
			err = e.passTransactions(ctx)
		} else if e.caughtUp() {
			if tail == nil {
				tail = e.s.follow(e.st, e.state)
				defer tail.stop(e.st)
			}
			e.state, err = tail.next(ctx, e.st, &e.warner, e.state, heartbeat-time.Since(sent))
		}
		if err == nil {
			err = e.fill(ctx, part)
		}
	}
}

// largeLineBytes is the bound of a line above which it is not built in memory. A Kafka record may have 64 MiB.
const largeLineBytes = escapedBytes * fragment.EntryBytesMax

type writerFunc func([]byte) error

func (f writerFunc) Write(b []byte) (int, error) {
	if err := f(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// sendLarge sends the lines so far, and the large entry behind them.
func (e *entriesRead) sendLarge(out *linesWriter) error {
	entry := *e.large
	e.large = nil
	e.scan.Release() // a slow client must not keep the node's turn for large batches
	send := writerFunc(func(b []byte) error { return out.write(b, false) })
	if err := send(e.lines.Bytes()); err != nil {
		return err
	}
	e.lines.Reset()
	return jsonlines.WriteLarge(send, entry)
}

// fill adds lines until there are about most bytes, or fewer if memory is short. It returns in time
// for a heartbeat if nothing matches.
func (e *entriesRead) fill(ctx context.Context, most int) error {
	most, began := e.hold.Fair(most), time.Now()
	ctx, cancel := context.WithTimeout(ctx, heartbeat+callTimeout)
	defer cancel()
	gate, releaseFetch := e.s.limitFetches(ctx)
	defer releaseFetch()
	e.memory.FetchGate = gate
	encoder := jsonlines.NewEncoder(&e.lines)
	for !e.done() && !e.caughtUp() && e.lines.Len() < most && time.Since(began) < heartbeat && e.s.ctx.Err() == nil {
		at := e.scan.Position()
		page, err := e.scan.Next(ctx)
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: this node is behind", api.ErrUnavailable)
		} else if err != nil {
			return err
		}
		if err := e.checkDeletions(at, page.Cleaned); err != nil {
			e.scan.RewindTo(at)
			return err
		}
		for i, m := range page.Matches {
			if m.LSN >= e.to { // chunks have taken some of the LSNs that the response has announced
				e.scan.Rewind(i)
				return nil
			}
			need := lineBytesMax(m.Entry)
			large := need > largeLineBytes
			if large {
				need /= escapedBytes
			}
			if !e.reserve(need) {
				if e.scan.Rewind(i); e.lines.Len() > 0 {
					return nil
				}
				releaseFetch()
				e.hold.Release()
				if e.held = 0; e.hold.Take(ctx, need) != nil {
					return errResponsesFull
				}
				e.held = need
				break
			}
			entry := wpd.Entry{LSN: m.LSN, Time: time.UnixMicro(int64(m.Time)).UTC(), Headers: m.Headers, Data: m.Data}
			if large { // no page has another entry beside it
				e.large, e.left = new(entry), e.left-1
				return nil
			}
			if err := encoder.Encode(lineOf(entry)); err != nil {
				return err
			}
			e.left--
		}
	}
	return nil
}

func lineBytesMax(e fragment.Entry) int {
	key, _ := e.Key() // it appears a second time among the headers
	n := lineBytes + escapedBytes*(len(key)+len(e.Data))
	for _, h := range e.Headers {
		n += lineBytes + escapedBytes*(len(h.Key)+len(h.Value))
	}
	return n
}

// reserve makes sure that memory is held for n more bytes of lines. It doubles, as the buffer does.
func (e *entriesRead) reserve(n int) bool {
	more := e.lines.Len() + n - e.held
	if more <= 0 {
		return true
	}
	if more = max(more, e.held); !e.hold.TryTake(more) {
		return false
	}
	e.held += more
	return true
}

// fail ends a response that has begun. Its last line tells why. The connection is then broken off,
// so that no client takes the entries before it for all.
func (e *entriesRead) fail(r *http.Request, out *linesWriter, err error) {
	e.scan.Release()
	code, text := e.s.describe(r, e.st.explain(err))
	next := e.scan.Position()
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		next = trimmed.First
	}
	var offset string // only where an LSN does not say enough
	if e.warner.deletions.Ending(next) != "" || e.st.historyAt(next).Chain != 0 {
		offset = e.warner.offset(e.st, next)
	}
	_ = jsonlines.NewEncoder(&e.lines).Encode(struct { // strings and numbers always encode
		Error  string       `json:"error"`
		Status int          `json:"status"`
		Next   fragment.LSN `json:"next_lsn"`
		Offset string       `json:"next_offset,omitempty"`
	}{text, code, next, offset})
	_ = out.write(e.lines.Bytes(), false) // fails only if the client has left
	pacerOf(r.Context()).breakOff()
}
