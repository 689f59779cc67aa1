package jsonlines

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

type partsBuffer struct {
	bytes.Buffer
	largest int
}

func (b *partsBuffer) Write(p []byte) (int, error) {
	b.largest = max(b.largest, len(p))
	return b.Buffer.Write(p)
}

func TestLargeEntryIsTheSameLine(t *testing.T) {
	text, binary := bytes.Repeat([]byte("a\x00\"<€\u2028𝄞x"), 50_000), bytes.Repeat([]byte{0xff, 1}, 100_001)
	for i, e := range []wpd.Entry{
		{},
		{Data: text},
		{Data: binary, Headers: []wpd.Header{{Key: "k", Value: text}}},
		{Headers: []wpd.Header{{}, {Key: "\xff", Value: binary}, {Key: string(text)}}},
	} {
		e.LSN, e.Time = 7, time.UnixMicro(1_790_000_000_000_001).UTC()
		var want bytes.Buffer
		require.NoError(t, NewEncoder(&want).Encode(EntryOf(e)))
		var got partsBuffer
		require.NoError(t, WriteLarge(&got, e))
		require.True(t, bytes.Equal(want.Bytes(), got.Bytes()), "entry %d", i)
		require.Less(t, got.largest, 8*partBytes)

		source := Source{Log: "account/1", LogID: 9}
		want.Reset()
		got.Reset()
		require.NoError(t, NewEncoder(&want).Encode(PrefixEntry{source, EntryOf(e)}))
		require.NoError(t, WriteLargeFrom(&got, source, e))
		require.True(t, bytes.Equal(want.Bytes(), got.Bytes()), "entry %d with its log", i)
	}
}
