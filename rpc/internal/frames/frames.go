// Package frames has the buffers that gRPC receives data into.
package frames

import (
	"sync"

	"google.golang.org/grpc/mem"
)

// Bytes is the most data that gRPC puts into one frame.
const Bytes = 16 << 10

// Pool has buffers for what comes in frames of data. gRPC's own clears each before it is
// overwritten, which is several percent of the time of who receives much.
type Pool struct {
	mem.BufferPool // for all other sizes
	whole          sync.Pool
}

// Get implements mem.BufferPool. The buffer may hold what was in it before.
func (f *Pool) Get(n int) *[]byte {
	if n <= Bytes/4 || n > Bytes {
		return f.BufferPool.Get(n)
	}
	if b, ok := f.whole.Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, Bytes)
	return &b
}

// Put implements mem.BufferPool.
func (f *Pool) Put(b *[]byte) {
	if cap(*b) != Bytes {
		f.BufferPool.Put(b)
		return
	}
	f.whole.Put(b)
}
