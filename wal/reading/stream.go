package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/eof"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// stream reads a log from a position on. It implements api.Stream.
type stream struct {
	s     *Service
	l     *Log
	r     api.ReadRequest
	next  fragment.LSN // of the entry that comes next
	left  uint64       // entries until Limit; unlimited if there is none
	ahead *prefetcher
	have  *fetch // the slice that next lies in, once it is here
	ended bool
	close func() // idempotent

	cleaned cleanedPart
	askedTo fragment.LSN // the request's end, if r.To is the tail at the opening instead

	counted fragment.LSN // the end of the last batch that the metrics include

	unconfirmed bool // see putsOffConfirmation

	waited    time.Duration         // for open transactions
	promised  fragment.LSN          // before it, the stream waits for open transactions
	held      bool                  // an open transaction has ended the stream
	scout     *stream               // see findMarker
	lookahead *visibility.Lookahead // what scout has seen
	isScout   bool

	markersDue bool         // at r.To, the stream calls extendOverMarkers
	skipsFrom  fragment.LSN // r.To before that; 0: not extended

	freshUntil time.Time // see refresh
	freshAtEnd bool      // the stream was at the end when it set freshUntil

	decrypter fragment.Decrypter
	lent      *api.ReadBuffer // see takeBack

	redirects    bool // see Service.Read
	redirectedTo fragment.Epoch
	redirectedAt time.Time
}

// Read opens a stream. With redirects, it is wal.Service.ReadUntilMoved.
func (s *Service) Read(ctx context.Context, l *Log, r api.ReadRequest, redirects bool) (api.Stream, error) {
	if r.Backward { // see Open
		return nil, fmt.Errorf("%w: a backward read needs the router", api.ErrInvalid)
	}
	if err := s.admitWhole(ctx, l.id, r); err != nil {
		return nil, err
	}
	r.Level.Stable = false
	var start, tail fragment.LSN
	var unconfirmed bool
	var err error
	if s.putsOffConfirmation(r) {
		start, tail, unconfirmed, err = s.startUnconfirmed(ctx, l, r)
	}
	if err == nil && !unconfirmed {
		start, tail, err = s.startOrReach(ctx, l, r)
	}
	if err != nil {
		return nil, err
	}
	if unconfirmed {
		r.Level.Linearizable = false
	}
	if r.OnlyEnd && start < r.To {
		if start, err = s.windowStart(ctx, l, r, start); err != nil {
			return nil, err
		}
	}
	m, err := s.meta.Log(l.id)
	if err == nil {
		err = checkWhole(m, r) // the confirmation may have shown that the topic has grown
	}
	if err == nil {
		err = s.awaitEarlier(ctx, l, m, r, start, tail)
	}
	if err != nil {
		return nil, err
	}
	page := pageOf(r, start, tail)
	var askedTo fragment.LSN
	if r.Level.Linearizable && !r.Follow && (r.To == 0 || r.To > tail) {
		askedTo = cmp.Or(r.To, fsm.NoEnd)
		r.To = tail // this node may know entries that the writer has not acknowledged yet
	}
	st := &stream{s: s, l: l, r: r, next: start, left: r.Limit, redirects: redirects, askedTo: askedTo, promised: promised(r.Level, tail)}
	st.unconfirmed = unconfirmed
	st.markersDue = askedTo != 0 && !r.Uncommitted && l.hasLaterMarkers(tail)
	if r.Limit == 0 {
		st.left = 1<<64 - 1
	}
	st.ahead = newPrefetcher(s, l, r.Memory)
	st.ahead.page = page
	st.ahead.paging = l.notePage(page)
	l.Hold()
	if r.Follow {
		s.addReader(l)
	}
	st.close = sync.OnceFunc(func() {
		st.ahead.close()
		if r.Follow {
			s.removeReader(l)
		}
		l.Release()
	})
	if r.Eager {
		st.lookUpAll(ctx, m)
	}
	return st, nil
}

// startOrReach is startOf for a client that may have seen its LSN at another node, while this node lags.
func (s *Service) startOrReach(ctx context.Context, l *Log, r api.ReadRequest) (start, tail fragment.LSN, err error) {
	start, tail, err = s.startOf(ctx, l, r)
	if !errs.Has[*api.BeyondTailError](err) || ctx.Err() != nil {
		return start, tail, err
	}
	if err := s.Reach(ctx, l, fragment.LSN(r.Value)); err != nil {
		return 0, 0, err
	}
	return s.startOf(ctx, l, r)
}

// startOf returns the LSN at which a read starts, and the tail that the read sees.
func (s *Service) startOf(ctx context.Context, l *Log, r api.ReadRequest) (start, tail fragment.LSN, err error) {
	tail, _, err = s.Tail(ctx, l, s.openingLevel(l, r))
	if errs.Has[*noJournalsError](err) && !r.Level.Linearizable && r.Level.MaxLag == 0 {
		return s.startInUploaded(ctx, l, r, err)
	}
	if err == nil {
		start, err = s.Position(ctx, l, r, tail)
	}
	if err == nil && !s.meta.ReadOnly && !r.Level.Linearizable && r.Level.MaxLag == 0 {
		return s.startAfterTakeover(ctx, l, r, start, tail)
	}
	return start, tail, err
}

// Position implements api.Stream.
func (st *stream) Position() fragment.LSN { return st.next }

// Close implements api.Stream.
func (st *stream) Close() error {
	st.close()
	st.leaveBase()
	st.closeScout()
	return nil
}

// Next implements api.Stream.
func (st *stream) Next(ctx context.Context) (api.Chunk, error) {
	st.takeBack()
	st.ahead.pass(st.next) // a follower may wait for long, and must not hold the last slice
	for {
		if st.markersDue && st.next >= st.r.To {
			if err := st.extendOverMarkers(ctx); err != nil {
				return api.Chunk{}, err
			}
		}
		if st.ended || st.left == 0 || st.r.To != 0 && st.next >= st.r.To {
			return api.Chunk{OpenTransaction: st.held}, io.EOF
		}
		m, err := st.s.meta.Log(st.l.id)
		if err == nil && st.r.Follow {
			err = checkWhole(m, st.r) // the topic may have grown
		}
		if err != nil {
			return api.Chunk{}, err
		}
		chunk, err := st.read(ctx, m)
		if (errs.Has[*api.TrimmedError](err) || errors.Is(err, api.ErrDeleted)) && st.s.cleanedSince(m) {
			continue
		}
		if err != nil || len(chunk.Batches) > 0 {
			return chunk, eof.Hide(err)
		}
	}
}

// read returns the next chunk, or an empty one if the stream has just ended or has waited for a transaction.
func (st *stream) read(ctx context.Context, m *fsm.Log) (api.Chunk, error) {
	if m.Base.Holds(st.next) {
		st.skipsFrom = 0 // after a cleaning, the reader needs the later entries: see fromBase
		return st.fromBase(ctx, m)
	}
	st.leaveBase()
	tail, age, err := st.tail(ctx)
	if err != nil {
		return api.Chunk{}, err
	}
	if !st.r.Uncommitted && st.r.Until == 0 && st.l.Txns().IsOpen(st.next) { // this saves a fetch
		return api.Chunk{}, st.awaitMarker(ctx, st.next)
	}
	chunk, err := st.from(ctx, m, tail, age)
	if st.have != nil && !st.ahead.driven { // the rest of it waits for the next call
		st.have.unshare()
	}
	if part := cleanedPartOf(m); len(chunk.Batches) > 0 && chunk.From < part.To { // it was cleaned before its import
		chunk.Cleaned = part
	}
	st.count(chunk.Batches)
	return chunk, err
}

// count adds batches to the metrics, except those that the stream returns again after Plan.
func (st *stream) count(batches []fragment.Batch) {
	var n, bytes uint64
	for _, b := range batches {
		if b.To() > st.counted {
			n++
			bytes += uint64(b.Len())
			st.counted = b.To()
		}
	}
	st.s.Batches.Add(n)
	st.s.Bytes.Add(bytes)
}

// tail returns the durable tail, which is past next, and its age. At the end of the log, a follower waits
// for new entries. tail also reports that the log was trimmed or deleted.
func (st *stream) tail(ctx context.Context) (tail fragment.LSN, age time.Duration, err error) {
	s, l := st.s, st.l
	behind := func(durable fragment.LSN) bool { return st.next < durable }
	if tail, err = l.Tail(); err != nil {
		return 0, 0, err
	}
	atEnd := false
	switch {
	case s.tasks.Err() != nil:
		return 0, 0, s.tasks.Err()
	case behind(tail):
	case st.r.Follow:
		st.ahead.tailing = true
		var moved error
		err := st.await(ctx, func(durable fragment.LSN) bool {
			if behind(durable) || l.endsBy(st.next) {
				return true
			}
			if moved = st.checkGrowth(); moved == nil {
				moved = st.redirect()
			}
			return moved != nil
		})
		if err = cmp.Or(err, moved); err != nil {
			return 0, 0, err
		}
	case st.unconfirmed && !s.meta.ReadOnly: // there, refresh takes its place
		if err := st.confirm(ctx); err != nil {
			return 0, 0, err
		}
	default: // it may have moved to another node
		atEnd = true
		if err := s.Load(ctx, l); err != nil {
			return 0, 0, err
		}
	}
	if err := st.refresh(ctx, atEnd); err != nil {
		return 0, 0, err
	}
	age = s.age(l) // before the tail, which may only be newer
	if tail, err = l.Tail(); err != nil {
		return 0, 0, err
	}
	if !behind(tail) {
		if st.r.Follow && l.endsBy(st.next) {
			return 0, 0, st.errClosed()
		}
		st.ended = true
		return 0, 0, io.EOF
	}
	if err := s.unlessTrimmed(l, st.next); err != nil {
		return 0, 0, err
	}
	return tail, age, nil
}

// from returns the next chunk of the slice that holds st.next.
func (st *stream) from(ctx context.Context, m *fsm.Log, tail fragment.LSN, age time.Duration) (_ api.Chunk, err error) {
	end := tail
	if st.r.To != 0 {
		end = min(end, st.r.To)
	}
	if st.next < st.skipsFrom { // Plan has stepped back
		end = min(end, st.skipsFrom)
	}
	unlimited := end
	if st.left < uint64(end-st.next) {
		end = st.next + fragment.LSN(st.left)
	}
	if st.have == nil || st.next >= st.have.row.End() {
		if st.have, err = st.fetch(ctx, end); err != nil {
			return api.Chunk{}, err
		}
	}
	if err := st.lost(st.have.slice.Damage); err != nil {
		return api.Chunk{}, err
	}
	end = min(end, st.have.row.End()) // a fork point may lie inside the last batch
	chunk := api.Chunk{From: st.next, Tail: tail, Age: age}
	to := st.next
	ended := false
	encrypted := !st.have.from.key.IsZero()
	forked := st.have.from.log != st.l.id
	smallChunks := encrypted || st.ahead.driven || forked && st.r.Memory.Frees()
	count, bytes := 0, 0
	all := st.have.slice.Batches
	all = all[sort.Search(len(all), func(i int) bool { return all[i].To() > st.next }):]
	outcome := visibility.Show
	for _, b := range all {
		if b.From() > to && b.From() > st.next || b.From() >= end {
			break // damage comes first, or the end
		}
		if b.Sparse() {
			if count == 0 {
				return st.fromSparse(ctx, chunk, b, min(unlimited, st.have.row.End()))
			}
			break
		}
		if st.r.Until != 0 && b.Time() >= st.r.Until {
			ended = true
			break
		}
		if smallChunks && bytes > 0 && bytes+b.Len() > copyBytesMax {
			break
		}
		if bytes == 0 {
			if outcome, err = st.decide(ctx, b, m); err != nil || outcome == visibility.Wait {
				return api.Chunk{}, err
			}
			if st.onlySkips() && outcome != visibility.Skip {
				ended = true
				break
			}
			if outcome == visibility.Skip {
				end = min(unlimited, st.have.row.End())
			}
		} else if st.outcome(b, m) != outcome {
			break
		}
		bytes += b.Len()
		count++
		to = b.To()
	}
	if count == 0 && !ended {
		st.have = nil
		return api.Chunk{}, fmt.Errorf("%w: LSN %d of log %d is not where its index says", api.ErrUnavailable, st.next, st.l.id)
	}
	if count > 0 {
		if err := st.fill(ctx, &chunk, all[:count:count], bytes); err != nil {
			return api.Chunk{}, err
		}
		last := chunk.Batches[len(chunk.Batches)-1].To()
		ended = ended && last == to
		to = last
	}
	st.ended = ended
	chunk.To = min(to, end)
	chunk.Private = chunk.Private && chunk.To == to // a batch that is returned in part may be returned again
	if outcome == visibility.Skip {                 // after decrypting, which has authenticated the reason
		st.blank(&chunk)
		chunk.Private = false
		st.ended = false
	}
	st.advance(chunk)
	return chunk, nil
}

// advance moves the stream past a chunk of st.have.
func (st *stream) advance(chunk api.Chunk) {
	st.left -= chunk.Count()
	st.next = chunk.To
	if st.next >= st.have.row.End() {
		st.have = nil // a follower may wait for long, and must not hold it
	}
}

// fetch returns the batches that next lies in: from memory if they are not uploaded yet.
func (st *stream) fetch(ctx context.Context, end fragment.LSN) (*fetch, error) {
	if f := st.l.fetchedAt(st.next); f != nil {
		return f, nil
	}
	batches, uploaded := st.l.recentFrom(st.next)
	if len(batches) == 0 {
		if uploaded > st.next {
			end = min(end, uploaded)
		}
		return st.ahead.slice(ctx, st.next, end)
	}
	first := batches[0].From()
	row := fragment.Row{First: first, Count: uint64(batches[len(batches)-1].To() - first)}
	return &fetch{row: row, slice: segment.Slice{Batches: batches}, from: origin{log: st.l.id, key: st.l.key}}, nil
}

// lost reports damage that next lies in, once, and goes on behind it.
func (st *stream) lost(damage []segment.Damage) error {
	for _, d := range damage {
		if d.From <= st.next && st.next < d.To {
			return st.lose(d.To, d.Object, d.Err)
		}
	}
	return nil
}

// lose reports the entries from next up to to as lost, and goes on behind them.
func (st *stream) lose(to fragment.LSN, object string, err error) error {
	from := st.next
	st.next = to
	if !st.lossAccepted(from, to) {
		st.s.Losses.Add(1)
	}
	return &api.DataLossError{Log: st.l.id, From: from, To: to, Object: object, Err: err}
}

// lossAccepted reports whether an operator has accepted the loss of [from, to), which then raises no alert.
func (st *stream) lossAccepted(from, to fragment.LSN) bool {
	st.s.meta.View(func(s *fsm.State) {
		l, ok := s.Log(st.l.id)
		if !ok {
			return
		}
		for _, x := range fsm.AcceptedLosses(s, l) {
			if x.From <= from && from < x.To {
				from = x.To
			}
		}
	})
	return from >= to
}
