package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

// The body of GET /v1/entries/NAME is encoded and sent in parts, within the memory for responses.

const (
	// A read keeps its place in the log while it writes only if there is memory to spare for the
	// slice that it is in. Otherwise it looks that up again for each part, so its parts are larger.
	openReadBytes = 8 << 20
	openPartBytes = 256 << 10
	lonePartBytes = 4 << 20
	// escapedBytes is the most that JSON makes of a byte, and lineBytes of an entry or header without any.
	escapedBytes, lineBytes = 6, 96
)

// serve sends the lines that fill has made, and all that follow. err is what fill has returned.
func (e *entriesRead) serve(r *http.Request, out *linesWriter, err error) {
	ctx := r.Context()
	var tail *watch
	began := time.Now()
	for sent := began; ; {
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
		if e.events {
			e.addNotices()
		}
		if e.lines.Len() == 0 && !e.done() && time.Since(sent) >= heartbeat {
			e.addHeartbeat()
		}
		over := e.done() || e.events && time.Since(began) > eventsTimeMax
		stayOpen := !e.done() && !e.caughtUp() && e.hold.TryTakeSpare(openReadBytes)
		if !stayOpen {
			e.scan.Release()
			e.lines = *bytes.NewBuffer(bytes.Clone(e.lines.Bytes()))
			e.hold.Give(max(e.held-e.lines.Len(), 0))
		}
		if out.write(e.lines.Bytes(), over) != nil || over {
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

// addHeartbeat keeps proxies from closing the connection.
func (e *entriesRead) addHeartbeat() {
	if e.events {
		e.lines.Write(e.positionEvent("position", e.scan.Position(), ""))
	} else {
		e.lines.WriteByte(' ') // it is still JSON before the next line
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
	entry := e.large
	e.large = nil
	e.scan.Release() // a slow client must not keep the node's turn for large batches
	send := writerFunc(func(b []byte) error { return out.write(b, false) })
	e.beginLine()
	if err := send(e.lines.Bytes()); err != nil {
		return err
	}
	e.lines.Reset()
	e.endLine(entry.LSN)
	return writeLine(send, nil, entry)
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
		if full, err := e.addLines(ctx, page.Matches, releaseFetch); full || err != nil {
			return err
		}
	}
	return nil
}

// addLines adds the matches of the scan's last page, and rewinds the scan to those that it leaves out. full says that
// the lines must be sent before any others are added. It calls releaseFetch before it waits for memory.
func (e *entriesRead) addLines(ctx context.Context, matches []api.Match, releaseFetch func()) (full bool, _ error) {
	for i := range matches {
		m := &matches[i]
		if m.LSN >= e.to { // chunks have taken some of the LSNs that the response has announced
			e.scan.Rewind(i)
			return true, nil
		}
		need := lineBytesMax(&m.Entry)
		large := need > largeLineBytes
		if large {
			need /= escapedBytes
		}
		if e.events {
			need += eventBytes
		}
		if !e.reserve(need) {
			e.scan.Rewind(i)
			if e.lines.Len() > 0 {
				return true, nil
			}
			releaseFetch()
			e.hold.Release()
			e.held = 0
			if e.hold.Take(ctx, need) != nil {
				return true, errResponsesFull
			}
			e.held = need
			return false, nil
		}
		e.left--
		if large { // no page has another entry beside it
			e.large = new(*m)
			return true, nil
		}
		e.beginLine()
		if err := writeLine(&e.lines, nil, m); err != nil {
			return true, err
		}
		e.endLine(m.LSN)
	}
	return false, nil
}

func lineBytesMax(e *fragment.Entry) int {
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

// entriesFailure is the last line of a response that has failed.
type entriesFailure struct {
	Error  string       `json:"error"`
	Status int          `json:"status"`
	Next   fragment.LSN `json:"next_lsn"`
	Offset string       `json:"next_offset,omitempty"`
}

func (f entriesFailure) encode(to *bytes.Buffer) {
	_ = jsonlines.NewEncoder(to).Encode(f) // strings and numbers always encode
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
	failure := entriesFailure{Error: text, Status: code, Next: next, Offset: offset}
	if e.events {
		at := e.scan.Position()
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			at = loss.From
		}
		e.failEvents(out, at, failure)
		return
	}
	failure.encode(&e.lines)
	_ = out.write(e.lines.Bytes(), false) // fails only if the client has left
	pacerOf(r.Context()).breakOff()
}
