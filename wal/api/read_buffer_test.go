package api_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestBufferIsLittleLargerThanAskedFor(t *testing.T) {
	for size := 1 << 18; size > 0; size -= size/20 + 1 {
		b := api.NewReadBuffer(size)
		require.Len(t, b.Bytes(), size)
		require.LessOrEqual(t, cap(b.Bytes()), size+size/8)
		b.Free()
	}
}

// A stream and its caller may both free a borrowed chunk.
func TestSecondFreeGivesNothingAway(t *testing.T) {
	first := api.NewReadBuffer(1000)
	first.Free()
	second := api.NewReadBuffer(1000)
	first.Free()
	third := api.NewReadBuffer(1000)
	require.NotSame(t, &second.Bytes()[0], &third.Bytes()[0])
	require.Nil(t, first.Bytes())
}
