package wpd_test

import (
	"bytes"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestValueSizes(t *testing.T) {
	test := func(t *testing.T, w *world) {
		ctx := t.Context()
		smallEntries := wpd.LogConfig{EntryBytesMax: 263} // a chunk has 200 bytes
		require.NoError(t, w.log.Configure(ctx, func(c *wpd.LogConfig) { *c = smallEntries }))
		writer := w.writer(wpd.InFlight(1000))
		for size, lsns := range map[int]wpd.LSN{0: 1, 263: 1, 264: 3, 400: 3, 401: 4, 5000: 26} {
			want := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}).Read(want) // it never fails
			tail, err := w.log.Tail(ctx, wpd.Linearizable())
			require.NoError(t, err)
			lsn, err := writer.AppendValue(ctx, iotest.HalfReader(bytes.NewReader(want)), nil)
			require.NoError(t, err)
			require.Equal(t, lsns, lsn+1-tail, "%d bytes", size)

			value, err := w.log.OpenValue(ctx, lsn)
			require.NoError(t, err)
			got, err := io.ReadAll(value)
			require.NoError(t, err)
			require.NoError(t, value.Close())
			require.EqualValues(t, size, value.Size())
			require.True(t, bytes.Equal(want, got), "the value of %d bytes differs", size)
		}
	}
	inWorldOf(t, "embedded", test)
	inWorldOf(t, "remote with fences", test)
}

func TestOlderNodeGetsNoLargeValue(t *testing.T) {
	inWorldOf(t, "remote", func(t *testing.T, w *world) {
		writer := w.writer()
		_, err := writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, 2<<20)), nil)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "upgrade it")
		_, err = writer.AppendValue(t.Context(), strings.NewReader("small"), nil)
		require.NoError(t, err)
		w.wantContents("small")
	})
}
