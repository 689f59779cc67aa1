package largevalue

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// PendingChunk is the future outcome of a chunk's append. *wpd.Pending implements it.
type PendingChunk interface {
	Done() <-chan struct{}
	Wait(ctx context.Context) (fragment.LSN, error)
}

// AppendChunk starts the append of one chunk, as wpd.Writer.AppendAsync does. It must copy the chunk.
// It must block while too much is in flight, because only that bounds the memory of a stream.
type AppendChunk func(chunk []byte) PendingChunk

// Splitter cuts the bytes that it is given into chunks, and appends each without waiting for the
// earlier ones. No chunk is empty. After an append has failed or ctx has ended, it appends nothing
// more, and every call returns that error. Not safe for concurrent use.
type Splitter struct {
	ctx     context.Context
	append  AppendChunk
	chunk   []byte         // the bytes that are not appended yet; its capacity is a chunk's size
	pending []PendingChunk // the appends whose outcome was not seen yet, oldest first
	sum     Sum
	first   fragment.LSN
	err     error
}

// NewSplitter returns a Splitter that makes chunks of chunkBytes, which must be positive.
func NewSplitter(ctx context.Context, chunkBytes int, appendChunk AppendChunk) *Splitter {
	return &Splitter{ctx: ctx, append: appendChunk, chunk: make([]byte, 0, chunkBytes)}
}

// SetContext replaces the context, so that the wait for the chunks can outlast the call that has made them.
func (s *Splitter) SetContext(ctx context.Context) { s.ctx = ctx }

// Write adds p to the stream.
func (s *Splitter) Write(p []byte) (int, error) {
	written := 0
	for written < len(p) && s.err == nil {
		n := copy(s.free(), p[written:])
		written += n
		s.grow(n)
	}
	return written, s.err
}

// ReadFrom adds all of r to the stream. It returns an error of r as it is. It notices the end of
// ctx between two reads.
func (s *Splitter) ReadFrom(r io.Reader) (int64, error) {
	var total int64
	for s.err == nil {
		// With io.ReadFull, an io.ErrUnexpectedEOF of r would look like the end of the stream.
		n, err := r.Read(s.free())
		total += int64(n)
		if err != nil && err != io.EOF {
			return total, err
		}
		s.grow(n)
		if err == io.EOF {
			break
		}
	}
	return total, s.err
}

func (s *Splitter) free() []byte { return s.chunk[len(s.chunk):cap(s.chunk)] }

// grow adds the first n bytes of free to the chunk, and appends the chunk if it is full.
func (s *Splitter) grow(n int) {
	s.chunk = s.chunk[:len(s.chunk)+n]
	s.err = s.ctx.Err()
	if len(s.chunk) == cap(s.chunk) {
		s.err = s.Cut()
	}
}

// Cut appends the buffered bytes as a shorter chunk, so that the next byte begins a new one.
func (s *Splitter) Cut() error {
	if s.err != nil || len(s.chunk) == 0 {
		return s.err
	}
	s.sum.add(s.chunk)
	newest := s.append(s.chunk)
	s.chunk = s.chunk[:0]
	s.pending = append(s.pending, newest)
	for len(s.pending) > 0 && s.err == nil && isDone(s.pending[0]) {
		s.awaitOldest()
	}
	if s.err == nil && isDone(newest) { // an append that is refused at once overtakes the others
		_, s.err = s.outcome(newest)
	}
	return s.err
}

// Finish appends the buffered bytes, and waits until all chunks are durable.
func (s *Splitter) Finish() (Sum, error) {
	s.err = s.Cut()
	for len(s.pending) > 0 && s.err == nil {
		s.awaitOldest()
	}
	return s.sum, s.err
}

// Sum describes the chunks that were passed to AppendChunk so far.
func (s *Splitter) Sum() Sum { return s.sum }

// First returns the LSN of the first chunk, after Finish. It is 0 if there is no chunk, or if its
// append ended with api.ErrStored.
func (s *Splitter) First() fragment.LSN { return s.first }

func (s *Splitter) awaitOldest() {
	isFirst := uint64(len(s.pending)) == s.sum.Chunks
	lsn, err := s.outcome(s.pending[0])
	s.err = err
	if isFirst {
		s.first = lsn
	}
	s.pending[0] = nil
	s.pending = s.pending[1:]
}

func (s *Splitter) outcome(p PendingChunk) (fragment.LSN, error) {
	select {
	case <-p.Done():
	case <-s.ctx.Done():
		// Wait would return ErrUncertain, but a stream that was not finished certainly does not count.
		return 0, s.ctx.Err()
	}
	lsn, err := p.Wait(s.ctx)
	if errors.Is(err, api.ErrStored) {
		return 0, nil
	}
	return lsn, err
}

func isDone(p PendingChunk) bool {
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}
