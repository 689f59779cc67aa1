// Package largevalue is the convention by which a value that is larger than an entry is stored in a
// log: its chunks, in order but perhaps with other entries between them, and then its final entry.
// The value exists once that entry does, and has its LSN. docs/internals/format.md specifies the headers.
//
// Nodes store these entries like all others. The clients, the filter and the front ends give them meaning.
//
// A [Splitter] cuts a stream of bytes into chunks and appends them. A [ChunkReader] joins the chunks and verifies them
// against the Splitter's [Sum]. Snapshots and PostgreSQL's backups use these two as well, so the caller decides how
// entries are marked as chunks, and where the Sum is kept.
package largevalue

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// BytesMax bounds a value. Its length fits into 32 bits, as wpd read --format length needs.
const BytesMax = 2 << 30

// Applications may use these keys too. So a header counts only if its value has exactly this form.
const (
	chunkKey    = "wpd.chunk"
	chunkFormat = "id=%x index=%d"
	valueKey    = "wpd.value"
	valueFormat = "id=%x first=%d chunks=%d bytes=%d crc32c=%08x"
)

// ID tells the chunks of one value from those of others, including unfinished ones.
type ID [16]byte

// NewID returns a random ID.
func NewID() (id ID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}

// Chunk is what the header of a chunk says.
type Chunk struct {
	ID    ID
	Index uint64 // from 0
}

// Value is what the header of a final entry says.
type Value struct {
	ID    ID
	First fragment.LSN // of chunk 0
	Sum
}

// Header returns the header that marks an entry as this chunk.
func (c Chunk) Header() fragment.Header {
	return fragment.Header{Key: chunkKey, Value: fmt.Appendf(nil, chunkFormat, c.ID[:], c.Index)}
}

// Header returns the header that marks an entry as the final one of this value.
func (v Value) Header() fragment.Header {
	return fragment.Header{Key: valueKey, Value: fmt.Appendf(nil, valueFormat, v.ID[:], uint64(v.First), v.Chunks, v.Bytes, v.CRC)}
}

// LongestHeaders returns headers that are as long as those of a chunk and of a final entry can be.
func LongestHeaders() (chunk, final fragment.Header) {
	v := Value{First: math.MaxUint64, Sum: Sum{Bytes: BytesMax, Chunks: BytesMax}}
	return Chunk{Index: BytesMax}.Header(), v.Header()
}

// ChunkOf reports whether an entry with these headers is a chunk, and which.
func ChunkOf(headers []fragment.Header) (Chunk, bool) {
	for _, h := range headers {
		if h.Key != chunkKey {
			continue
		}
		if c, ok := parseChunk(h.Value); ok {
			return c, true
		}
	}
	return Chunk{}, false
}

// Mentioned reports whether encoded entries may have a header of a chunk or of a final entry.
func Mentioned(encoded []byte) bool {
	return bytes.Contains(encoded, []byte(chunkKey)) || bytes.Contains(encoded, []byte(valueKey))
}

// IsChunk reports whether an entry with these headers is a chunk.
func IsChunk(headers []fragment.Header) bool {
	_, ok := ChunkOf(headers)
	return ok
}

// Of reports whether an entry with these headers is a final entry, and of which value.
func Of(headers []fragment.Header) (Value, bool) {
	for _, h := range headers {
		if h.Key != valueKey {
			continue
		}
		if v, ok := parseValue(h.Value); ok {
			return v, true
		}
	}
	return Value{}, false
}

// OwnHeaders returns the headers that the application gave a value.
func OwnHeaders(headers []fragment.Header) []fragment.Header {
	return slices.DeleteFunc(slices.Clone(headers), func(h fragment.Header) bool {
		_, isMark := Of([]fragment.Header{h})
		return isMark
	})
}

func parseChunk(text []byte) (c Chunk, ok bool) {
	var id []byte
	_, err := fmt.Sscanf(string(text), chunkFormat, &id, &c.Index)
	copy(c.ID[:], id)
	return c, err == nil && bytes.Equal(c.Header().Value, text)
}

func parseValue(text []byte) (v Value, ok bool) {
	var id []byte
	_, err := fmt.Sscanf(string(text), valueFormat, &id, (*uint64)(&v.First), &v.Chunks, &v.Bytes, &v.CRC)
	copy(v.ID[:], id)
	return v, err == nil && v.Bytes >= 0 && bytes.Equal(v.Header().Value, text)
}
