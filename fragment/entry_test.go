package fragment_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestSkipInABufferOfTheCaller(t *testing.T) {
	data := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 100) }
	for _, codec := range []fragment.Codec{fragment.CodecS2, fragment.CodecZstd} {
		var builder fragment.BatchBuilder
		for i := range 10 {
			require.NoError(t, builder.Add([]fragment.Header{{Key: "key"}}, data(i)))
		}
		b := builder.Finish(fragment.BatchMeta{Codec: codec})
		b.Stamp(fragment.Stamp{Log: 1, From: 100})
		require.Equal(t, codec, b.Codec())
		for _, size := range []int{b.RawLen() - 1, b.RawLen()} {
			buf := make([]byte, size)
			entries, err := b.EntriesInto(buf)
			require.NoError(t, err)
			entries.Skip(7)
			e, ok := entries.Next()
			require.True(t, ok)
			require.EqualValues(t, 107, entries.LSN())
			require.Equal(t, data(7), e.Data)
			require.Equal(t, size == b.RawLen(), bytes.Contains(buf, data(7)))

			entries.Skip(3) // one more than there are
			_, ok = entries.Next()
			require.False(t, ok)
			require.NoError(t, entries.Err())
		}
	}
}
