package fragment

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// A wrong announcement changes neither the batch nor the bound on its unused memory.
func TestBuilderGrow(t *testing.T) {
	const entries, entryBytes = 5, 300 << 10
	build := func(announced int) (batch Batch, chunk []byte) {
		var b BatchBuilder
		b.Grow(announced)
		for i := range entries {
			require.NoError(t, b.Add(nil, bytes.Repeat([]byte{byte(i)}, entryBytes)))
		}
		chunk = b.chunks[0]
		return b.Finish(BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1}), chunk
	}
	want, _ := build(0)
	const right = entries * (entryBytes + 10)
	for _, announced := range []int{-1, 100, BatchBytesTarget + 1, right, 2 * right, 1 << 30} {
		got, chunk := build(announced)
		require.True(t, bytes.Equal(want.Bytes(), got.Bytes()), "announced %d", announced)
		copied := &chunk[0] != &got.Bytes()[0]
		require.Equal(t, announced != right, copied, "announced %d", announced)
	}
}

func TestBuilderGrowForAlmostTheTarget(t *testing.T) {
	var b BatchBuilder
	b.Grow(BatchEntriesMax * 1034)
	require.NoError(t, b.Add(nil, make([]byte, 1024)))
	chunk := b.chunks[0]
	for range BatchEntriesMax - 1 {
		require.NoError(t, b.Add(nil, make([]byte, 1024)))
	}
	got := b.Finish(BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1})
	require.Same(t, &chunk[0], &got.Bytes()[0], "the entries were copied again")
}

// A batch keeps its first chunk if, and only if, that leaves at most a quarter unused.
func TestBuilderGrowForSmallBatch(t *testing.T) {
	const entryBytes, announced = 1024, 31 * (1024 + 10)
	for entries, kept := range map[int]bool{1: false, 22: false, 24: true, 31: true, 32: false} {
		var b BatchBuilder
		b.Grow(announced)
		for range entries {
			require.NoError(t, b.Add(nil, make([]byte, entryBytes)))
		}
		chunk := b.chunks[0]
		got := b.Finish(BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: 1, LowestSeq: 1})
		require.Equal(t, kept, &chunk[0] == &got.Bytes()[0], "%d entries", entries)
	}
}
