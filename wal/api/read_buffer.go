package api

import (
	"math/bits"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// ReadBuffer is memory for the batches of one chunk, which is used again after Free. A ReadBuffer that is
// never freed is ordinary garbage, so its holder may also keep the bytes. Not safe for concurrent use.
type ReadBuffer struct{ memory *bufferMemory }

type bufferMemory struct {
	bytes   []byte
	batches []fragment.Batch
}

// classBits is how many bits of a size, after the highest, choose its pool. So a buffer is at most an
// eighth larger than what was asked for.
const classBits = 3

// bufferPools has the memory of freed buffers. Fresh memory is not in the processor's cache, and brings the
// next garbage collection closer.
var bufferPools [bits.UintSize << classBits]sync.Pool

func poolFor(size int) *sync.Pool {
	shift := max(bits.Len(uint(size))-1-classBits, 0)
	return &bufferPools[shift<<classBits+size>>shift]
}

// NewReadBuffer returns a buffer of size bytes, which may hold anything.
func NewReadBuffer(size int) *ReadBuffer {
	return NewReadBufferWith(size, func(size int) []byte { return make([]byte, size) })
}

// NewReadBufferWith is NewReadBuffer with the function that allocates if no freed buffer fits.
func NewReadBufferWith(size int, allocate func(size int) []byte) *ReadBuffer {
	m, _ := poolFor(size).Get().(*bufferMemory)
	if m == nil || cap(m.bytes) < size {
		m = &bufferMemory{bytes: allocate(size)}
	}
	m.bytes = m.bytes[:size]
	return &ReadBuffer{memory: m}
}

// Bytes returns the buffer's bytes, or nil for a ReadBuffer that is nil or freed.
func (b *ReadBuffer) Bytes() []byte {
	if b == nil || b.memory == nil {
		return nil
	}
	return b.memory.bytes
}

// Batches returns an empty list with room for n batches, which is valid until Free. A nil ReadBuffer
// allocates it.
func (b *ReadBuffer) Batches(n int) []fragment.Batch {
	if b == nil {
		return make([]fragment.Batch, 0, n)
	}
	if cap(b.memory.batches) < n {
		b.memory.batches = make([]fragment.Batch, n)
	}
	return b.memory.batches[:0]
}

// Free gives the memory to later buffers. It does nothing to a ReadBuffer that is nil or freed.
func (b *ReadBuffer) Free() {
	if b == nil || b.memory == nil {
		return
	}
	clear(b.memory.batches) // they may point into other memory
	poolFor(cap(b.memory.bytes)).Put(b.memory)
	b.memory = nil
}
