package wpd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// LargeValue reports whether the entry represents a large value, and the value's size in bytes. Such
// an entry has no Data; Log.OpenValue reads the value. Its headers are those of Writer.AppendValue,
// followed by one that describes the value. Only a read with LargeValues returns such entries.
func (e Entry) LargeValue() (size int64, ok bool) {
	v, ok := largevalue.Of(e.Headers)
	return v.Bytes, ok
}

// FirstLSN returns the LSN of the first chunk if the entry represents a large value, and otherwise e.LSN. A fork at
// that LSN has no part of the value, and a trim before it keeps the value whole.
func (e Entry) FirstLSN() LSN {
	if v, ok := largevalue.Of(e.Headers); ok && v.First != 0 {
		return min(v.First, e.LSN) // an entry that was copied from another log may name any LSN
	}
	return e.LSN
}

// ValueReader streams one value. It is not safe for concurrent use.
type ValueReader struct {
	size    int64
	first   LSN
	headers []Header
	content interface {
		io.Reader
		io.WriterTo
	}
	chunks *Reader // nil for an ordinary entry
	closed bool
}

// OpenValue opens the value at an LSN; Close it when done. That is a large value, or else the data
// of an ordinary entry. ctx bounds all reads of the ValueReader too.
//
// Errors: *TrimmedError, also if only the beginning of a large value is trimmed; *BeyondTailError;
// ErrNoEntry; *DataLossError; ErrInvalid (LSN 0); ErrUnavailable; ErrDeleted.
//
// If a reader that was opened on this Log with Restore has just returned the entry, the program can
// continue reading after a *TrimmedError, including one from the ValueReader. The reader then loads a
// snapshot that includes the value.
func (l *Log) OpenValue(ctx context.Context, lsn LSN) (*ValueReader, error) {
	v, err := l.openValue(ctx, lsn)
	l.reads.noteValueError(lsn, err)
	return v, err
}

func (l *Log) openValue(ctx context.Context, lsn LSN) (*ValueReader, error) {
	o := api.ReaderOptions{LargeValues: true, AllowStale: true} // getEntry catches up if the node lacks the LSN
	e, err := l.getEntry(ctx, lsn, o)
	if errs.Has[*OpenTransactionError](err) {
		o.Request.Level.AtLeast = lsn // waits for the transaction
		e, err = l.getEntry(ctx, lsn, o)
	}
	if err != nil {
		return nil, err
	}
	value, large := largevalue.Of(e.Headers)
	if !large {
		return &ValueReader{size: int64(len(e.Data)), first: lsn, headers: e.Headers, content: bytes.NewReader(e.Data)}, nil
	}
	stored := largevalue.Stored{Value: value, Log: l.id, LSN: lsn}
	if err := stored.Check(); err != nil {
		return nil, err
	}
	r, err := l.storedReader(ctx, From(value.First), To(lsn), AtLeast(lsn))
	if err != nil {
		return nil, fmt.Errorf("the large value at LSN %d: %w", lsn, err)
	}
	content := largevalue.NewReader(stored, func() (fragment.Entry, error) {
		e, err := r.Next(ctx)
		l.reads.noteValueError(lsn, err)
		return fragment.Entry{Headers: e.Headers, Data: e.Data}, err
	})
	return &ValueReader{size: value.Bytes, first: value.First, headers: largevalue.OwnHeaders(e.Headers), content: content, chunks: r}, nil
}

// storedReader opens a reader that returns chunks too. It builds no table, so it needs no warnings.
func (l *Log) storedReader(ctx context.Context, p Position, opts ...ReadOption) (*Reader, error) {
	return l.Reader(ctx, p, append(opts, api.AsStored, AllowIncomplete(), OnWarning(func(error) {}))...)
}

// Size returns the value's size in bytes.
func (v *ValueReader) Size() int64 { return v.size }

// FirstLSN returns Entry.FirstLSN of the value.
func (v *ValueReader) FirstLSN() LSN { return v.first }

// Headers returns the headers that the value was appended with.
func (v *ValueReader) Headers() []Header { return v.headers }

// Read implements io.Reader. It verifies the value's length and checksum before it returns the last
// bytes, so a value is whole once Size bytes are read. Errors: *DataLossError; *TrimmedError if a trim
// overtakes the read; ErrDeleted; ErrClosed; the error of OpenValue's ctx; ErrUnavailable, after which
// the call may be repeated.
func (v *ValueReader) Read(p []byte) (int, error) {
	if v.closed {
		return 0, ErrClosed
	}
	return v.content.Read(p)
}

// WriteTo implements io.WriterTo, so io.Copy needs no intermediate buffer. Errors: those of Read
// and of w.
func (v *ValueReader) WriteTo(w io.Writer) (int64, error) {
	if v.closed {
		return 0, ErrClosed
	}
	return v.content.WriteTo(w)
}

// Close releases the reader; later calls return ErrClosed. It is safe to call more than once.
func (v *ValueReader) Close() error {
	v.closed = true
	if v.chunks == nil {
		return nil
	}
	return v.chunks.Close()
}

// LargeValues returns each large value as one entry without Data: see Entry.LargeValue. Without this
// option, a read ends before the first large value with a *LargeValueError, so that a program cannot
// mistake the value for an empty entry.
func LargeValues() ReadOption { return func(o *api.ReaderOptions) { o.LargeValues = true } }

// LargeValueError is returned when a read reaches a large value without the LargeValues option. The
// reader's position stays at the value.
type LargeValueError struct {
	LSN  LSN
	Size int64 // in bytes
}

func (e *LargeValueError) Error() string {
	return fmt.Sprintf("the entry at LSN %d is a large value of %d bytes, which this reader does not expect; "+
		"wpd read reads it (Go: the option LargeValues, and Log.OpenValue)", e.LSN, e.Size)
}

var errLastCountsChunks = errors.New("the read may have fewer entries than Last asked for, because the chunks of a large value were counted; read with the option LargeValues")

// valueState is what a Reader knows of large values.
type valueState struct {
	// lastEnd is the LSN up to which the service has counted entries for Last, at least; 0 if chunks do not matter there.
	lastEnd LSN
	// run is the newest run of consecutive chunks that the reader has passed. CursorReader.CommitTo reads it.
	run atomic.Pointer[lsnRange]
}

type lsnRange struct{ from, to LSN }

// withholds reports whether the entry at lsn is not for the caller. It has then moved the reader
// past a chunk, or ended the read at a large value.
func (r *Reader) withholds(lsn LSN, headers []Header) bool {
	if r.warner.options.AsStored {
		return false
	}
	err := r.unexpectedValue(lsn, headers)
	if err == nil && !largevalue.IsChunk(headers) {
		return false
	}
	if err == nil && lsn < r.values.lastEnd {
		r.values.lastEnd = 0
		err = r.warner.warn(chunksCounted, errLastCountsChunks)
	}
	if err != nil {
		r.pos = lsn
		r.end = 0
		r.done = err
		return true
	}
	r.pos = lsn + 1
	run := lsnRange{lsn, lsn + 1}
	if before := r.values.run.Load(); before != nil && before.to == lsn {
		run.from = before.from
	}
	r.values.run.Store(&run)
	return true
}

// unexpectedValue returns a *LargeValueError if an entry is a large value and the caller has not asked for those.
func (r *Reader) unexpectedValue(lsn LSN, headers []Header) error {
	o := &r.warner.options
	if o.LargeValues || o.AsStored {
		return nil
	}
	if v, large := largevalue.Of(headers); large {
		return &LargeValueError{LSN: lsn, Size: v.Bytes}
	}
	return nil
}

// limitCountsChunks reports whether the stream has a limit that chunks have used up in part.
func (r *Reader) limitCountsChunks() bool { return r.unlimited != nil && r.values.run.Load() != nil }

// endPageAtValue ends a filtered read before the first match that the caller must not get.
func (r *Reader) endPageAtValue() {
	page := &r.filter.page
	for i, m := range page.Matches {
		err := r.unexpectedValue(m.LSN, m.Headers)
		if largevalue.IsChunk(m.Headers) { // such a node has also counted it as a match
			err = fmt.Errorf("%w: the node is too old to filter a log with large values, such as at LSN %d", ErrInvalid, m.LSN)
		}
		if err == nil {
			continue
		}
		page.Matches = page.Matches[:i]
		page.Next = m.LSN
		if r.backward != nil {
			page.Next++
		}
		if i == 0 {
			r.pos = page.Next
		}
		r.done = err
		return
	}
}

// beforeChunks returns the start of the run of chunks that next lies in or ends, and else next. A
// cursor that holds back retention from there keeps the value whole.
func (v *valueState) beforeChunks(next LSN) LSN {
	if run := v.run.Load(); run != nil && run.from < next && next <= run.to {
		return run.from
	}
	return next
}

// openCountingValues is openReader for a caller to whom chunks are no entries. A node of 0.8.0 counts them for Last.
func openCountingValues(ctx context.Context, l *Log, p Position, o api.ReaderOptions) (*Reader, error) {
	r, err := openReader(ctx, l, p, o)
	if err != nil {
		return nil, err
	}
	countsEntries := p.from == api.FromLast && p.value > 0 && !o.AsStored
	if !countsEntries || r.pos == 1 || r.remote == nil || !r.remote.LastCountsChunks() {
		return r, nil
	}
	if !o.LargeValues {
		r.values.lastEnd = r.pos + LSN(p.value)
		return r, nil
	}
	start, err := largevalue.Last(p.value, func(n uint64, visit func(LSN, []Header)) error {
		return l.scanLast(ctx, n, o.Request.Level, visit)
	})
	if err == nil && start == 0 {
		return r, nil
	}
	if err := errors.Join(err, r.Close()); err != nil {
		return nil, err
	}
	return openReader(ctx, l, From(start), o)
}

// scanLast is a largevalue.Scan. It passes over losses, which the read that follows reports.
func (l *Log) scanLast(ctx context.Context, n uint64, level api.Level, visit func(LSN, []Header)) error {
	r, err := l.storedReader(ctx, Last(n), Limit(n), AllowStale(), func(o *api.ReaderOptions) { o.Request.Level = level })
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		switch e, err := r.Next(ctx); {
		case err == nil:
			visit(e.LSN, e.Headers)
		case errors.Is(err, io.EOF):
			return nil
		case !errs.Has[*DataLossError](err):
			return err
		}
	}
}
