package readmem

import (
	"math/bits"
	"sync"

	"github.com/wpd-io/wpd/fragment"
)

// Buffer is memory for the batches of one chunk, which is used again after Free. A Buffer that is
// never freed is ordinary garbage, so its holder may also keep the bytes. Not safe for concurrent use.
type Buffer struct{ memory *memory }

type memory struct {
	bytes   []byte
	batches []fragment.Batch
}

// classBits is how many bits of a size, after the highest, choose its pool. So a buffer is at most an
// eighth larger than what was asked for.
const classBits = 3

// pools has the memory of freed buffers. Fresh memory is not in the processor's cache, and brings the
// next garbage collection closer.
var pools [bits.UintSize << classBits]sync.Pool

func poolFor(size int) *sync.Pool {
	shift := max(bits.Len(uint(size))-1-classBits, 0)
	return &pools[shift<<classBits+size>>shift]
}

// NewBuffer returns a buffer of size bytes, which may hold anything.
func NewBuffer(size int) *Buffer {
	return NewBufferWith(size, func(size int) []byte { return make([]byte, size) })
}

// NewBufferWith is NewBuffer with the function that allocates if no freed buffer fits.
func NewBufferWith(size int, allocate func(size int) []byte) *Buffer {
	m, _ := poolFor(size).Get().(*memory)
	if m == nil || cap(m.bytes) < size {
		m = &memory{bytes: allocate(size)}
	}
	m.bytes = m.bytes[:size]
	return &Buffer{memory: m}
}

// Bytes returns the buffer's bytes, or nil for a Buffer that is nil or freed.
func (b *Buffer) Bytes() []byte {
	if b == nil || b.memory == nil {
		return nil
	}
	return b.memory.bytes
}

// Batches returns an empty list with room for n batches, which is valid until Free. A nil Buffer
// allocates it.
func (b *Buffer) Batches(n int) []fragment.Batch {
	if b == nil {
		return make([]fragment.Batch, 0, n)
	}
	if cap(b.memory.batches) < n {
		b.memory.batches = make([]fragment.Batch, n)
	}
	return b.memory.batches[:0]
}

// Free gives the memory to later buffers. It does nothing to a Buffer that is nil or freed.
func (b *Buffer) Free() {
	if b == nil || b.memory == nil {
		return
	}
	clear(b.memory.batches) // they may point into other memory
	poolFor(cap(b.memory.bytes)).Put(b.memory)
	b.memory = nil
}
