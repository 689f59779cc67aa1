package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	// A read of a prefix that does not follow ends after so many bytes, or after this time.
	prefixResponseBytes = 4 << 20
	prefixResponseTime  = 10 * time.Second
	// It also ends after so many notices, which it holds until its last line.
	prefixResponseNotices = 1024
	// prefixStallTime is how long a write may wait for the client before the stream frees what it has fetched ahead.
	prefixStallTime = time.Second
)

// HandlePrefixes adds the route that reads all logs under a prefix.
func (s *Server) HandlePrefixes(logs api.PrefixReader) {
	s.Handle("GET /v1/entries", func(w http.ResponseWriter, r *http.Request) error { return s.getPrefix(w, r, logs) })
}

// prefixRequest is the query of GET /v1/entries.
type prefixRequest struct {
	api.PrefixRequest
	events bool // the response is server-sent events
}

func parsePrefixRequest(rawQuery string, header http.Header) (q prefixRequest, err error) {
	query, err := parseParameters(rawQuery, "prefix", "from", "follow", "live", "strict")
	if err != nil {
		return q, err
	}
	if q.Follow, q.events, err = parseFollow(query); err != nil {
		return q, err
	}
	strict, err := parseStrict(query)
	if err != nil {
		return q, err
	}
	q.AllowIncomplete = !strict
	q.AllowStale = !strict
	q.Prefix = query.Get("prefix")
	if !query.Has("prefix") {
		return q, badRequest("the parameter prefix is missing; want /v1/entries?prefix=P for the logs whose names begin with P, or /v1/entries/NAME for one log")
	}
	if query.Has("from") {
		if q.From, err = syntax.ParsePrefixStart(query.Get("from")); err != nil {
			return q, badRequest("from is %.80q; %v", query.Get("from"), err)
		}
	}
	if id := header.Get("Last-Event-ID"); id != "" && q.events { // an EventSource reconnects with its first URL
		if q.From, err = positionOfEventID(id); err != nil {
			return q, err
		}
	}
	return q, api.CheckPrefix(q.Prefix)
}

// prefixRead is a response of GET /v1/entries.
type prefixRead struct {
	s       *Server
	request prefixRequest
	stream  api.PrefixStream
	out     *prefixWriter
	hold    *listenerbudget.Hold

	position jsonlines.PrefixPosition // behind the last page that was written whole
}

// getPrefix serves the logs under a prefix as the JSON Lines of wpd read --prefix -o json, or as server-sent events.
func (s *Server) getPrefix(w http.ResponseWriter, r *http.Request, logs api.PrefixReader) error {
	q, err := parsePrefixRequest(r.URL.RawQuery, r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(errShutdown) })()

	late := time.AfterFunc(callTimeout, func() { cancel(errPrefixLate) })
	stream, err := logs.ReadPrefix(ctx, q.PrefixRequest)
	late.Stop()
	if err != nil {
		return causeOr(ctx, err)
	}
	defer stream.Close() //nolint:errcheck // it only frees
	p := &prefixRead{s: s, request: q, stream: stream, hold: s.holdResponse(ctx)}
	defer p.hold.Release()
	p.position.Position = stream.Position()
	p.out = &prefixWriter{w: w, r: r, events: q.events, onStall: stream.Release}
	switch {
	case r.Method == http.MethodHead:
		p.out.begin()
		return nil
	case q.Follow:
		err = p.follow(ctx)
	default:
		err = p.sendPages(ctx)
	}
	if err != nil {
		return p.fail(r, err)
	}
	_ = p.out.end() // fails only if the client has left
	return nil
}

var errPrefixLate = fmt.Errorf("%w: the read of the prefix has made no progress for %v", api.ErrUnavailable, callTimeout)

// causeOr returns why ctx has ended, or err if it has not.
func causeOr(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// sendPages sends entries until the read has caught up or the response is full, and then their position.
func (p *prefixRead) sendPages(ctx context.Context) error {
	began := time.Now()
	for !p.position.CaughtUp && !p.isFull() && time.Since(began) < prefixResponseTime {
		page, err := p.next(ctx, callTimeout+transactionGrace)
		if err != nil {
			return err
		}
		if err := p.writePage(ctx, page); err != nil {
			return err
		}
	}
	return p.out.position(p.position)
}

func (p *prefixRead) isFull() bool {
	return p.out.size() >= prefixResponseBytes || p.position.Count() >= prefixResponseNotices
}

// follow sends each page with its position. It waits through an outage.
func (p *prefixRead) follow(ctx context.Context) error {
	// A client that starts at the tail needs a position at once, or a reconnection would skip entries.
	if err := p.sendPosition(); err != nil {
		return err
	}
	began := time.Now()
	sent := began
	for !p.request.events || time.Since(began) < eventsTimeMax {
		page, err := p.next(ctx, heartbeat-time.Since(sent))
		switch {
		case err == nil:
			err = p.writePage(ctx, page)
		case errors.Is(err, errPrefixLate): // the logs are idle
			err = nil
		case ctx.Err() == nil && retries.FollowEntries.Retries(err):
			p.stream.Release()
			err = retries.FollowEntries.Sleep(ctx, 0)
		}
		if err != nil {
			return causeOr(ctx, err)
		}
		// Appends to other logs move the position too. That can wait for the heartbeat, which keeps proxies from closing the connection.
		if page.HasNews() || page.CaughtUp || time.Since(sent) >= heartbeat {
			if err := p.sendPosition(); err != nil {
				return err
			}
			sent = time.Now()
		}
	}
	return p.sendPosition()
}

// next returns the stream's next page, or errPrefixLate if there is none in time.
func (p *prefixRead) next(ctx context.Context, wait time.Duration) (api.PrefixPage, error) {
	if ctx.Err() != nil { // a stream that has fetched ahead need not look at it
		return api.PrefixPage{}, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, wait, errPrefixLate)
	defer cancel()
	page, err := p.stream.Next(ctx)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = causeOr(ctx, err)
	}
	return page, err
}

// writePage writes the entries of a page, and moves the position behind them.
func (p *prefixRead) writePage(ctx context.Context, page api.PrefixPage) error {
	if err := p.reserve(ctx, page); err != nil {
		return err
	}
	if err := p.out.page(page); err != nil {
		return err
	}
	p.position.Position = page.Position
	p.position.Add(wpd.PrefixPage{
		MissedDeletions: page.MissedDeletions, DeletedLogs: page.DeletedLogs, Trimmed: page.Trimmed,
		MayHaveMissed: page.MayHaveMissed, MayRepeat: page.MayRepeat,
	})
	p.position.CaughtUp = p.position.CaughtUp || page.CaughtUp
	return nil
}

// reserve holds the memory that a page takes until the client has read it.
func (p *prefixRead) reserve(ctx context.Context, page api.PrefixPage) error {
	lines := 0
	for _, run := range page.Runs {
		for _, m := range run.Entries {
			lines += lineBytes + len(run.Name) + lineBytesMax(&m.Entry)
		}
	}
	entries := lines / escapedBytes
	need := entries + min(p.out.buffer.Len()+lines, prefixBufferBytesMax)
	p.hold.Shrink(need)
	if p.hold.TryTake(need - p.hold.Bytes()) {
		return nil
	}
	p.stream.Release()
	p.hold.Release()
	wait, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if p.hold.Take(wait, need) != nil {
		return causeOr(ctx, errResponsesFull)
	}
	return nil
}

// sendPosition sends the position and all before it. An idle follower then holds no memory for responses.
func (p *prefixRead) sendPosition() error {
	defer p.hold.Release()
	if err := p.out.position(p.position); err != nil {
		return err
	}
	p.position.PrefixNotices = jsonlines.PrefixNotices{}
	return p.out.flush()
}

// fail ends the response with an error. It returns the error if that can still be the response's status.
func (p *prefixRead) fail(r *http.Request, err error) error {
	p.stream.Release()
	var failure prefixFailure
	_, failure.Resume, _ = api.PrefixGap(err)
	if errs.Has[*api.PrefixTrimError](err) {
		err = &explainedError{err, "; strict=false goes on after all trimmed entries, and lists them"}
	}
	// A status has no room for notices, and the position in its header would pass them.
	hasBegun := p.out.size() > 0 || p.position.Count() > 0
	switch {
	case p.out.broken: // the client has left or stalled
		return nil
	case !hasBegun && failure.Resume != "":
		p.out.w.Header().Set("Stream-Next-Offset", failure.Resume)
		return err
	case !hasBegun:
		return err
	}
	failure.Status, failure.Error = p.s.describe(r, err)
	_ = p.out.fail(p.position, failure) // fails only if the client has left
	return nil
}
