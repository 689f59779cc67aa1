package wpd_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/largevalue"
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
	inWorldOf(t, "remote", test)
}

// withoutSpans is a node of a release before 0.6.0, which would take the chunks of a value for entries.
type withoutSpans struct{ *model }

func (withoutSpans) SetValueSpan(context.Context, largevalue.Span) error {
	return fmt.Errorf("%w: upgrade it", wpd.ErrInvalid)
}

func TestOlderNodeGetsNoLargeValue(t *testing.T) {
	inWorldOf(t, "embedded", func(t *testing.T, w *world) {
		older := wpd.NewClient(withoutSpans{w.model})
		defer older.Close()
		log, err := older.Log(t.Context(), "log")
		require.NoError(t, err)
		writer, err := log.Writer(t.Context())
		require.NoError(t, err)
		_, err = writer.AppendValue(t.Context(), bytes.NewReader(make([]byte, 2<<20)), nil)
		require.ErrorIs(t, err, wpd.ErrInvalid)
		require.ErrorContains(t, err, "upgrade it")
		_, err = writer.AppendValue(t.Context(), strings.NewReader("small"), nil)
		require.NoError(t, err)
		w.wantContents("small")
	})
}
