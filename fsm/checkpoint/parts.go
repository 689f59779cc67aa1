package checkpoint

import (
	"bytes"
	"context"
	"io"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// A snapshot passes through memory one or two parts at a time.

// partWriter stores what is written to it as parts.
type partWriter struct {
	create  func(n int, b []byte) error
	pending []byte
	parts   []part
}

func (w *partWriter) Write(b []byte) (written int, _ error) {
	for written < len(b) {
		if w.pending == nil && len(w.parts) > 0 { // growing step by step would allocate five times as much
			w.pending = make([]byte, 0, partBytes)
		}
		n := min(len(b)-written, partBytes-len(w.pending))
		w.pending = append(w.pending, b[written:written+n]...)
		written += n
		if len(w.pending) < partBytes {
			continue
		}
		if err := w.flush(); err != nil {
			return written, err
		}
	}
	return written, nil
}

func (w *partWriter) flush() error {
	b := w.pending
	if len(b) == 0 {
		return nil
	}
	w.pending = nil // the store may keep b
	if err := w.create(len(w.parts), b); err != nil {
		return err
	}
	w.parts = append(w.parts, part{Size: int64(len(b)), Checksum: fragment.Checksum(b)})
	return nil
}

// partReader reads the concatenation of parts.
type partReader struct {
	read    func(n int) ([]byte, error)
	count   int // -1: until read returns io.EOF
	next    int
	current bytes.Reader
	err     error // of read
}

func (r *partReader) Read(b []byte) (int, error) {
	for r.current.Len() == 0 && r.err == nil {
		if r.next == r.count {
			return 0, io.EOF
		}
		var data []byte
		data, r.err = r.read(r.next)
		r.current.Reset(data)
		r.next++
	}
	if r.err != nil {
		return 0, r.err
	}
	return r.current.Read(b)
}

// readAhead returns a reader that fetches the next part while the caller decodes one. stop ends that and waits for it.
func readAhead(ctx context.Context, count int, read func(ctx context.Context, n int) ([]byte, error)) (_ *partReader, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	var next []byte
	var nextErr error
	take := func(n int) ([]byte, error) {
		if n == 0 {
			next, nextErr = read(ctx, 0)
		}
		reading.Wait()
		data, err := next, nextErr
		if err == nil && n+1 < count {
			reading.Go(func() { next, nextErr = read(ctx, n+1) })
		}
		return data, err
	}
	return &partReader{count: count, read: take}, func() {
		cancel()
		reading.Wait()
	}
}

func readPart(ctx context.Context, store Reader, key string, p part) ([]byte, error) {
	b, size, err := store.ReadRange(ctx, key, 0, partBytes)
	if err != nil {
		return nil, errs.Object("read", key, err)
	}
	if sum := fragment.Checksum(b); size != p.Size || sum != p.Checksum {
		return nil, corrupt(key, "%d bytes with checksum %08x, its manifest says %d with %08x", size, sum, p.Size, p.Checksum)
	}
	return b, nil
}
