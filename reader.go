package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Reader reads the entries of a log in order, without a gap unless it has a filter (see Where) or
// compaction by key has removed entries. It is not safe for concurrent use.
//
// The Reader verifies each batch's checksums again when it opens the batch, so it never returns
// bytes that were damaged in transit or in memory.
type Reader struct {
	client *Client
	log    LogID
	stream api.Stream
	filter *filtering // in the place of stream, with Where or CountOnly
	warner warner

	catchUp  catchUp
	values   valueState
	restorer *restorer      // nil without Restore
	backward *backwardState // nil without Backward

	// A stream from a time beyond the log's last entry starts at the tail, and may
	// bring entries from before that time. The reader skips them.
	since fragment.Micros
	// unlimited opens the stream again without its limit, which counts skipped
	// entries too. It is nil if the stream has none.
	unlimited func(context.Context, LSN) (api.Stream, error)

	pos     LSN // of the entry that comes next
	tail    LSN // as of the last answer
	age     time.Duration
	left    uint64 // entries until the limit
	noLimit bool   // there is no limit
	done    error  // returned by every further call

	chunk  api.Chunk // holds only the batches that were not opened yet
	memory readMemory

	// The open batch. While pos < end, entries has all that exist of the LSNs [pos, end).
	entries fragment.Entries
	end     LSN
	micros  fragment.Micros // of the last entry
	time    time.Time       // micros, converted

	batch []Entry // reused by each NextBatch

	firstLoss   atomic.Pointer[DataLossError] // the first one returned; CursorReader.CommitTo reads it
	incarnation atomic.Uint64                 // of the cluster that pos belongs to, also for CommitTo; 0: unknown
	shared      *uint64                       // the caller's copy of incarnation: see api.WithIncarnation; may be nil
	remote      logservice.Remote             // the stream, if it comes over the network; otherwise nil
}

func openReader(ctx context.Context, l *Log, p Position, o api.ReaderOptions) (*Reader, error) {
	r := o.Request
	r.Log, r.From, r.Value = l.id, p.from, p.value
	r.LastOmitsChunks = p.from == api.FromLast && !o.AsStored
	if !o.AllowIncomplete {
		r = api.WholeRead(r, l.name)
	}
	switch p.from {
	case api.FromLSN:
		if p.value == 0 {
			return nil, fmt.Errorf("%w: From(0); LSNs start at 1", ErrInvalid)
		}
		if o.Incarnation != nil {
			r.Level.Incarnation = *o.Incarnation
		}
		if o.History != nil {
			r.History = *o.History
		}
	case api.FromTime:
		r.Time = microsOf(p.time)
	}
	if o.Filters() {
		return openFiltered(ctx, l, api.FilterRequest{ReadRequest: r, Where: o.Where, CountOnly: o.CountOnly})
	}
	r.Memory = l.client.memoryOptions()
	stream, err := l.client.service.Read(ctx, r)
	if err != nil {
		return nil, err
	}
	reader := &Reader{client: l.client, log: l.id, stream: stream, since: r.Time, pos: stream.Position(), left: r.Limit, noLimit: r.Limit == 0}
	reader.remote, _ = stream.(logservice.Remote)
	if r.Limit != 0 {
		reader.unlimited = func(ctx context.Context, at LSN) (api.Stream, error) {
			r.From, r.Value, r.Time, r.Limit = api.FromLSN, uint64(at), 0, 0
			r.History = reader.historyAt(at)
			return l.client.service.Read(ctx, r)
		}
	}
	if o.Incarnation != nil && l.client.node != nil {
		*o.Incarnation = l.client.node.Incarnation() // the streams of an embedded node have none
	}
	return reader, nil
}

// Next returns the next entry. It blocks while it fetches and, with Follow, until a new entry is
// durable. Errors: io.EOF at the end (To, Until, Limit, the durable tail without Follow, or that of a closed log);
// *DataLossError, after which the next call continues after the lost entries; *TrimmedError (the
// log was trimmed past the reader); *BeyondTailError (the cluster was restored from a copy that
// ends before the reader's position); ErrInvalid (the bucket was put back to such a copy without a
// recovery, and new entries have passed the position); ErrDeleted;
// *LargeValueError (see LargeValues); ErrClosed; ErrUnavailable and ctx.Err(), after which the call
// may be repeated. Without AllowIncomplete, also *OpenTransactionError, *UnconfirmedTailError,
// *MissedDeletionsError and *ReplacedValuesError.
//
// If ctx ends during a call, the error may match both ctx.Err() and ErrUnavailable. The error of a call
// whose ctx had ended before does not match ErrUnavailable, so a loop that retries on ErrUnavailable
// terminates.
func (r *Reader) Next(ctx context.Context) (Entry, error) {
	if r.filter != nil {
		return r.nextMatch(ctx)
	}
	if r.backward != nil {
		return r.previous(ctx)
	}
	if r.restorer != nil {
		if err := r.fillGap(ctx); err != nil {
			return Entry{}, err
		}
	}
	for {
		if err := r.noteCaughtUp(ctx); err != nil {
			return Entry{}, err
		}
		if e := (Entry{}); r.entry(&e) {
			return e, nil
		}
		if err := r.noteCaughtUp(ctx); err != nil { // entry may have passed LSNs without entries
			return Entry{}, err
		}
		if err := r.advance(ctx); err != nil {
			return Entry{}, err
		}
	}
}

// NextBatch returns the entries that come next, at least one and at most 1,000. The slice is reused
// by the next call; the entries in it may be kept. With Where or CountOnly it may return none, so
// that the caller sees Position advance while nothing matches. Errors: those of Next.
func (r *Reader) NextBatch(ctx context.Context) ([]Entry, error) {
	if r.filter != nil {
		return r.nextMatches(ctx)
	}
	if r.backward != nil {
		return r.previousBatch(ctx)
	}
	e, err := r.Next(ctx)
	if err != nil {
		return nil, err
	}
	most := 1 + int(min(max(r.end, r.pos)-r.pos, fragment.BatchEntriesMax-1))
	r.batch = slices.Grow(r.batch[:0], most)[:most]
	r.batch[0] = e
	n := 1
	for n < most && r.entry(&r.batch[n]) { // if an entry is damaged, the next call reports it
		n++
	}
	r.batch = r.batch[:n]
	return r.batch, nil
}

// Position returns the LSN of the next entry. Pass it to From to resume the read, or to IfTail. In
// a compacted log, the entry at that LSN may have been removed, and Resume takes the place of From.
// With Backward, the next entry is the one before that LSN.
func (r *Reader) Position() LSN { return r.pos }

// Tail returns the durable tail as of the service's last response, and an upper bound on how old
// that information was. The tail is 0 before the first response.
func (r *Reader) Tail() (LSN, time.Duration) { return r.tail, r.age }

// Close releases the reader; later calls return ErrClosed. It is safe to call more than once.
func (r *Reader) Close() error {
	if errors.Is(r.done, ErrClosed) {
		return nil
	}
	r.freeChunk()
	r.done, r.end, r.chunk = ErrClosed, 0, api.Chunk{}
	r.catchUp = catchUp{}
	if r.backward != nil {
		*r.backward = backwardState{}
	}
	if x := r.restorer; x != nil {
		x.pin.stop()
		x.log.reads.removeRestorer(x)
		r.restorer = nil
	}
	if r.filter != nil {
		r.filter.page.Matches = nil
		return r.filter.stream.Close()
	}
	return r.stream.Close()
}

// entry puts the next entry of the open batch into out, and reports whether there is one. Without one, pos moves to
// the batch's end, unless the entry is damaged.
func (r *Reader) entry(out *Entry) bool {
	for r.pos < r.end {
		e, ok := r.entries.Next()
		lsn, micros := r.entries.LSN(), r.entries.Time()
		switch {
		case !ok && r.entries.Err() != nil:
			return false
		case !ok || lsn >= r.end:
			r.pos = r.end
		case lsn >= r.pos && micros >= r.since:
			if len(e.Headers) > 0 && r.withholds(lsn, e.Headers) {
				continue
			}
			r.pos = lsn + 1
			r.deliver(out, e, lsn, micros)
			if r.left == 0 && !r.noLimit {
				r.end = r.pos
			}
			return true
		}
	}
	return false
}

// deliver puts an entry of the open batch into out, and counts it.
func (r *Reader) deliver(out *Entry, e fragment.Entry, lsn LSN, micros fragment.Micros) {
	r.left--
	if micros != r.micros {
		r.micros, r.time = micros, timeOf(micros)
	}
	if r.memory.copies {
		e = r.memory.copyOf(e)
	}
	out.LSN = lsn
	out.Time = r.time
	out.Headers = e.Headers
	out.Data = e.Data
}

// advance takes one step towards the batch that covers pos, after entry has found none.
func (r *Reader) advance(ctx context.Context) error {
	if r.pos < r.end {
		return r.lost(r.end, r.entries.Err())
	}
	if r.restorer != nil {
		r.restorer.noteProgress(r)
	}
	if r.done != nil {
		return r.done
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if !r.noLimit && r.left == 0 {
		return r.endWith(io.EOF)
	}
	switch {
	case r.pos >= r.chunk.To && r.limitCountsChunks():
		return r.dropLimit(ctx)
	case r.pos >= r.chunk.To:
		return r.fetch(ctx)
	case len(r.chunk.Batches) == 0:
		return r.lost(r.chunk.To, errMissing)
	}
	b := r.chunk.Batches[0]
	if b.From() > r.pos {
		return r.lost(min(b.From(), r.chunk.To), errMissing)
	}
	early := b.Time() < r.since && b.Verify(r.log) == nil
	mayBePartlyEarly := b.Sparse() && r.since > 0
	if r.unlimited != nil && (early || mayBePartlyEarly) {
		return r.dropLimit(ctx)
	}
	r.chunk.Batches = r.chunk.Batches[1:]
	end := min(b.To(), r.chunk.To)
	if early || end <= r.pos {
		r.pos = max(r.pos, end)
		return nil
	}
	return r.open(b, end)
}

// dropLimit replaces the stream by one without a limit. The reader still keeps to it.
func (r *Reader) dropLimit(ctx context.Context) error {
	stream, err := r.unlimited(ctx, r.pos)
	if err != nil {
		return err
	}
	old := r.stream
	r.stream = stream
	r.remote, _ = stream.(logservice.Remote)
	r.unlimited = nil
	r.freeChunk()
	r.chunk = api.Chunk{}
	return old.Close()
}

var errMissing = errors.New("the answer left it out")

// fetch asks for the next chunk.
func (r *Reader) fetch(ctx context.Context) error {
	r.freeChunk()
	if notify := r.warner.options.BeforeFetch; notify != nil {
		(*notify)(r.pos)
	}
	c, err := whileOpen(ctx, r.client, r.stream.Next)
	r.noteIncarnation()
	r.shareHistory(c.To)
	switch {
	case err == nil && r.restorer != nil && r.restorer.missesDeletions(r.pos, c.Cleaned):
		c.Buffer.Free()
		last := c.Cleaned.DroppedTombstone
		return r.restore(ctx, stateGap{last: last, cause: &MissedDeletionsError{LSN: r.pos, Tombstone: last}})
	case err == nil:
		if r.restorer == nil {
			r.done = r.warner.checkDeletions(r.pos, c.Cleaned)
		}
		if r.done != nil {
			return r.done
		}
		r.noteReached(c.To)
		r.warner.notePassed(c.To-c.From, c.Count(), c.Cleaned)
		r.chunk = c
		r.tail = c.Tail
		r.age = c.Age
		if c.From > r.pos {
			return r.lost(c.From, errMissing)
		}
	case errors.Is(err, io.EOF):
		return r.finish(ctx, c.OpenTransaction, c.TailUnconfirmed)
	case r.endsQuietly(err):
		return r.endWith(io.EOF)
	case r.restorer != nil && errs.Has[*TrimmedError](err):
		return r.restore(ctx, stateGap{last: r.pos, cause: err})
	case errs.Has[*DataLossError](err):
		r.pos = max(r.pos, r.stream.Position())
		r.noteLoss(err)
	}
	return err
}

// open opens a batch at pos, to be read up to end.
func (r *Reader) open(b fragment.Batch, end LSN) error {
	entries, err := r.openEntries(b, r.pos)
	if err != nil {
		return r.lost(end, err)
	}
	r.entries = entries
	r.end = end
	r.micros = b.Time()
	r.time = timeOf(b.Time())
	return nil
}

// lost skips the unreadable entries before an LSN, and returns the error that reports them.
func (r *Reader) lost(to LSN, err error) error {
	from := r.pos
	r.pos, r.end = to, 0
	loss := &DataLossError{Log: r.log, From: from, To: to, Err: err}
	r.noteLoss(loss)
	return loss
}

// noteIncarnation remembers the incarnation of a remote stream.
func (r *Reader) noteIncarnation() {
	if r.remote == nil {
		return
	}
	id := r.remote.Incarnation()
	r.incarnation.Store(id)
	if r.shared != nil {
		*r.shared = id
	}
}

// shareIncarnation makes a new reader keep *at up to date.
func (r *Reader) shareIncarnation(at *uint64) {
	r.shared = at
	r.noteIncarnation()
}

// historyAt returns a mark that covers the entries before a position that the stream has reached.
func (r *Reader) historyAt(next LSN) api.HistoryMark {
	switch {
	case r.remote != nil:
		return r.remote.History()
	case r.client.node != nil:
		return r.client.node.HistoryAt(r.log, next)
	}
	return api.HistoryMark{}
}

// shareHistory keeps the mark of api.WithHistory up to date. next is 0 if the stream has not moved.
func (r *Reader) shareHistory(next LSN) {
	shared := r.warner.options.History
	if shared == nil {
		return
	}
	if mark := r.historyAt(next); mark.Chain != 0 {
		*shared = mark
	}
}

// noteLoss remembers err if it is the first loss.
func (r *Reader) noteLoss(err error) {
	if loss, ok := errors.AsType[*DataLossError](err); ok {
		r.firstLoss.CompareAndSwap(nil, loss)
	}
}

// each yields what Next returns, as Log.Read describes.
func (r *Reader) each(ctx context.Context, yield func(Entry, error) bool) {
	for {
		e, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			return
		}
		if !yield(e, err) || err != nil && !errs.Has[*DataLossError](err) {
			return
		}
	}
}
