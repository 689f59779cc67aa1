package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
)

// counted counts what is left to the pool of all other sizes.
type counted struct {
	mem.BufferPool
	gets, puts int
}

func (c *counted) Get(n int) *[]byte { c.gets++; return c.BufferPool.Get(n) }
func (c *counted) Put(b *[]byte)     { c.puts++; c.BufferPool.Put(b) }

// TestDataFramePool: every size comes as it was asked for, whatever came back before it.
func TestDataFramePool(t *testing.T) {
	others := &counted{BufferPool: mem.NopBufferPool{}}
	f := &DataFramePool{BufferPool: others}
	for range 3 {
		for _, n := range []int{1, DataFrameBytes / 4, DataFrameBytes/4 + 1, DataFrameBytes - 1, DataFrameBytes, DataFrameBytes + 1, 1 << 20} {
			b := f.Get(n)
			require.Len(t, *b, n)
			*b = (*b)[:n/2] // as gRPC does without the padding
			f.Put(b)
		}
	}
	require.Equal(t, []int{3 * 4, 3 * 4}, []int{others.gets, others.puts})
}
