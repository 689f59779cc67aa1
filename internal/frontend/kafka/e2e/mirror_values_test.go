package e2e

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// midValue calls a function in the middle of a large value.
type midValue func()

func (f midValue) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestCopyKeepsLargeValuesWhole(t *testing.T) {
	for _, stopsMidway := range []bool{false, true} {
		inMirrorWorld(t, func(w *mirrorWorld) {
			ctx := w.Context()
			source, err := w.from.Client().Create(ctx, "t", wpd.LogConfig{EntryBytesMax: 263})
			require.NoError(w, err)
			writer, err := source.Writer(ctx, wpd.Compress(wpd.CodecZstd))
			require.NoError(w, err)
			_, err = writer.Append(ctx, []byte("dropped"))
			require.NoError(w, err)
			var between wpd.Ack
			trimInside := func() {
				copied := w.to.log("t", 0)
				require.NoError(w, copied.Trim(ctx, between.From+1))
				info, err := copied.Info(ctx)
				require.NoError(w, err)
				require.EqualValues(w, 2, info.First)
			}
			other := midValue(func() {
				between, err = writer.AppendBatch(ctx, make([]wpd.Entry, 2))
				require.NoError(w, err)
				if stopsMidway {
					w.catchUp()
					trimInside()
				}
			})
			half := make([]byte, 400)
			lsn, err := writer.AppendValue(ctx, io.MultiReader(bytes.NewReader(half), other, bytes.NewReader(half)), nil)
			require.NoError(w, err)
			require.NoError(w, writer.Close())
			require.Greater(w, between.From, wpd.LSN(2), "a chunk comes first")
			w.catchUp()

			trimInside()
			copied := w.to.log("t", 0)
			value, err := copied.OpenValue(ctx, lsn)
			require.NoError(w, err)
			defer value.Close()
			data, err := io.ReadAll(value)
			require.NoError(w, err)
			require.Len(w, data, 800)

			require.NoError(w, copied.Trim(ctx, lsn+1))
			info, err := copied.Info(ctx)
			require.NoError(w, err)
			require.Equal(w, lsn+1, info.First, "the span is closed")
		})
	}
}
