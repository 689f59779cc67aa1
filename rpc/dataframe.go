package rpc

import (
	"sync"

	"google.golang.org/grpc/mem"
)

// DataFrameBytes is the most data that gRPC puts into one HTTP/2 frame.
const DataFrameBytes = 16 << 10

// DataFramePool has the buffers that gRPC receives data into. gRPC's own pool clears each before it is
// overwritten, which takes several percent of a busy receiver's time.
type DataFramePool struct {
	mem.BufferPool // for all other sizes
	whole          sync.Pool
}

// Get implements mem.BufferPool. The buffer may hold what was in it before.
func (f *DataFramePool) Get(n int) *[]byte {
	if n <= DataFrameBytes/4 || n > DataFrameBytes {
		return f.BufferPool.Get(n)
	}
	if b, ok := f.whole.Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, DataFrameBytes)
	return &b
}

// Put implements mem.BufferPool.
func (f *DataFramePool) Put(b *[]byte) {
	if cap(*b) != DataFrameBytes {
		f.BufferPool.Put(b)
		return
	}
	f.whole.Put(b)
}
