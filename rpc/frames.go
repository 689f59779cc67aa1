// MERGED Package frames has the buffers that gRPC receives data into.

package rpc

import (
	"sync"

	"google.golang.org/grpc/mem"
)

// FrameBytes is the most data that gRPC puts into one frame.
const FrameBytes = 16 << 10

// FramePool has buffers for what comes in frames of data. gRPC's own clears each before it is
// overwritten, which is several percent of the time of who receives much.
type FramePool struct {
	mem.BufferPool // for all other sizes
	whole          sync.Pool
}

// Get implements mem.BufferPool. The buffer may hold what was in it before.
func (f *FramePool) Get(n int) *[]byte {
	if n <= FrameBytes/4 || n > FrameBytes {
		return f.BufferPool.Get(n)
	}
	if b, ok := f.whole.Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, FrameBytes)
	return &b
}

// Put implements mem.BufferPool.
func (f *FramePool) Put(b *[]byte) {
	if cap(*b) != FrameBytes {
		f.BufferPool.Put(b)
		return
	}
	f.whole.Put(b)
}
