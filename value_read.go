package wpd

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/contract/readopts"
)

// LargeValue reports whether the entry stands for a large value, and the value's size in bytes. Such
// an entry has no Data; Log.OpenValue reads the value. Its headers are those of Writer.AppendValue,
// followed by one that describes the value. Only a read with LargeValues returns such entries.
func (e Entry) LargeValue() (size int64, ok bool) {
	v, ok := largevalue.Of(e.Headers)
	return v.Bytes, ok
}

// ValueReader streams one value. Not safe for concurrent use.
type ValueReader struct {
	size    int64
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
// If a reader of this Log with Restore has just returned the entry, the program can read on after a
// *TrimmedError, also one of the ValueReader. The reader then loads a snapshot that includes the value.
func (l *Log) OpenValue(ctx context.Context, lsn LSN) (*ValueReader, error) {
	v, err := l.openValue(ctx, lsn)
	l.reads.noteValueError(lsn, err)
	return v, err
}

func (l *Log) openValue(ctx context.Context, lsn LSN) (*ValueReader, error) {
	o := readopts.Options{LargeValues: true}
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
		return &ValueReader{size: int64(len(e.Data)), headers: e.Headers, content: bytes.NewReader(e.Data)}, nil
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
	return &ValueReader{size: value.Bytes, headers: largevalue.OwnHeaders(e.Headers), content: content, chunks: r}, nil
}

// storedReader opens a reader that returns chunks too. It builds no table, so it needs no warnings.
func (l *Log) storedReader(ctx context.Context, p Position, opts ...ReadOption) (*Reader, error) {
	return l.Reader(ctx, p, append(opts, readopts.AsStored, OnWarning(func(error) {}))...)
}

// Size is the value's size in bytes.
func (v *ValueReader) Size() int64 { return v.size }

// Headers are the headers that the value was appended with.
func (v *ValueReader) Headers() []Header { return v.headers }

// Read implements io.Reader. It verifies the value's length and checksum before it returns the last
// bytes, so a value is whole once Size bytes are read. Errors: *DataLossError; *TrimmedError if a trim
// overtakes the read; ErrDeleted; ErrClosed; the end of OpenValue's ctx; ErrUnavailable, after which
// the call may be repeated.
func (v *ValueReader) Read(p []byte) (int, error) {
	if v.closed {
		return 0, ErrClosed
	}
	return v.content.Read(p)
}

// WriteTo implements io.WriterTo, which saves io.Copy a copy. Errors: those of Read and of w.
func (v *ValueReader) WriteTo(w io.Writer) (int64, error) {
	if v.closed {
		return 0, ErrClosed
	}
	return v.content.WriteTo(w)
}

// Close frees the reader; later calls return ErrClosed. Idempotent.
func (v *ValueReader) Close() error {
	v.closed = true
	if v.chunks == nil {
		return nil
	}
	return v.chunks.Close()
}
