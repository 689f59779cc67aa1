package largevalue

import (
	"fmt"
	"hash/crc32"
	"io"
)

// ChunkBytesDefault is a good size for a chunk. Four chunks with short headers fill a batch of 1 MiB.
const ChunkBytesDefault = 255 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum describes a stream. The zero value describes the empty one, which has no chunks.
type Sum struct {
	Bytes  int64
	Chunks uint64
	CRC    uint32 // CRC-32C of the bytes
}

func (s *Sum) add(chunk []byte) {
	s.Bytes += int64(len(chunk))
	s.Chunks++
	s.CRC = crc32.Update(s.CRC, castagnoli, chunk)
}

// MismatchError says that the chunks that were read are not those that were written.
type MismatchError struct{ Got, Want Sum }

func (e *MismatchError) Error() string {
	return fmt.Sprintf("found %d bytes in %d chunks with checksum %08x; want %d bytes in %d chunks with checksum %08x",
		e.Got.Bytes, e.Got.Chunks, e.Got.CRC, e.Want.Bytes, e.Want.Chunks, e.Want.CRC)
}

// NextChunk returns the next chunk of a stream, or io.EOF if there is none. The chunk must stay
// unchanged until the next call.
type NextChunk func() ([]byte, error)

// ChunkReader joins chunks into a stream. It verifies the stream before it returns any byte of the last
// chunk, so a caller that stops at the expected length cannot miss a *MismatchError. It never asks
// for a chunk after the last. An error of NextChunk is returned as it is, and the next call asks again.
// Not safe for concurrent use.
type ChunkReader struct {
	next NextChunk
	want Sum
	got  Sum
	data []byte // what is left of the current chunk
	err  error  // a *MismatchError
}

// NewChunkReader returns a ChunkReader of the stream that want describes.
func NewChunkReader(want Sum, next NextChunk) *ChunkReader {
	return &ChunkReader{next: next, want: want}
}

// Read implements io.Reader.
func (r *ChunkReader) Read(p []byte) (int, error) {
	if err := r.fill(); err != nil {
		return 0, err
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// WriteTo implements io.WriterTo. It passes the chunks to w without copying them.
func (r *ChunkReader) WriteTo(w io.Writer) (int64, error) {
	var total int64
	for {
		err := r.fill()
		if err == io.EOF {
			return total, nil
		}
		if err != nil {
			return total, err
		}
		n, err := w.Write(r.data)
		total += int64(n)
		r.data = r.data[n:]
		if err != nil {
			return total, err
		}
	}
}

// fill makes data non-empty, unless it returns an error.
func (r *ChunkReader) fill() error {
	for len(r.data) == 0 {
		if r.err != nil {
			return r.err
		}
		if r.got == r.want {
			return io.EOF
		}
		chunk, err := r.next()
		if err == io.EOF {
			return r.mismatch()
		}
		if err != nil {
			return err
		}
		r.got.add(chunk)
		atEnd := r.got.Chunks >= r.want.Chunks || r.got.Bytes >= r.want.Bytes
		if atEnd && r.got != r.want {
			return r.mismatch()
		}
		r.data = chunk
	}
	return nil
}

func (r *ChunkReader) mismatch() error {
	r.err = &MismatchError{Got: r.got, Want: r.want}
	return r.err
}
