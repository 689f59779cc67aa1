package largevalue

import (
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// Stored is a value and the place of its final entry.
type Stored struct {
	Value
	Log fragment.LogID
	LSN fragment.LSN
}

// Check refuses a final entry that no writer of this log can have made.
func (s Stored) Check() error {
	switch {
	case s.Bytes > BytesMax:
		return tooLarge(s.Bytes, BytesMax)
	case s.First == 0 || s.First >= s.LSN:
		return s.lost(fmt.Errorf("it names LSN %d as its first chunk, so it was copied from another log", s.First))
	}
	return nil
}

// lost returns the error for a value that cannot be read. Only its own LSN counts as lost, because
// the entries between its chunks may be intact.
func (s Stored) lost(why error) error {
	return &api.DataLossError{Log: s.Log, From: s.LSN, To: s.LSN + 1, Err: fmt.Errorf("the large value is not whole: %w", why)}
}

// Reader reads the bytes of a value. Missing or wrong bytes are an *api.DataLossError, which every
// later call returns too. After any other error, the next call tries again.
type Reader struct {
	value  Stored
	next   func() (fragment.Entry, error)
	joined *ChunkReader
	index  uint64 // of the next chunk
	loss   error  // of entries since the last chunk; they need not have been chunks of this value
	err    error
}

// NewReader returns a Reader of a value. next returns the entries from value.First up to the final
// entry, and then io.EOF. It goes on after an *api.DataLossError.
func NewReader(value Stored, next func() (fragment.Entry, error)) *Reader {
	r := &Reader{value: value, next: next}
	r.joined = NewChunkReader(value.Sum, r.nextChunk)
	return r
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.joined.Read(p)
	return n, r.explain(err)
}

// WriteTo implements io.WriterTo.
func (r *Reader) WriteTo(w io.Writer) (int64, error) {
	n, err := r.joined.WriteTo(w)
	return n, r.explain(err)
}

func (r *Reader) explain(err error) error {
	if errs.Has[*MismatchError](err) {
		return r.value.lost(err)
	}
	return err
}

func (r *Reader) nextChunk() ([]byte, error) {
	for r.err == nil {
		e, err := r.next()
		c, isChunk := ChunkOf(e.Headers)
		switch {
		case errors.Is(err, io.EOF):
			r.err = r.missing()
		case errs.Has[*api.DataLossError](err):
			r.loss = err
		case err != nil:
			return nil, err
		case !isChunk || c.ID != r.value.ID:
		case c.Index != r.index:
			r.err = r.missing()
		default:
			r.index++
			r.loss = nil
			return e.Data, nil
		}
	}
	return nil, r.err
}

func (r *Reader) missing() error {
	why := fmt.Errorf("chunk %d of %d is missing", r.index, r.value.Chunks)
	if r.loss != nil {
		why = fmt.Errorf("%w: %w", why, r.loss)
	}
	return r.value.lost(why)
}
