package recovery

import (
	"bytes"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

// pausedRead calls a function in the middle of a value.
type pausedRead func()

func (f pausedRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestRestoredLogKeepsValuesWhole(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		writer := value(w.create("log", wpd.LogConfig{EntryBytesMax: 263}).Writer(ctx))
		half := make([]byte, 400)
		var between wpd.Ack
		other := pausedRead(func() { between = value(writer.AppendBatch(ctx, make([]wpd.Entry, 2))) })
		lsn := value(writer.AppendValue(ctx, io.MultiReader(bytes.NewReader(half), other, bytes.NewReader(half)), nil))
		require.EqualValues(w, 3, between.From)
		w.backUp(0)

		w.restore(restore.Config{Name: "log", As: "copy"})
		require.NoError(w, w.log("copy").Trim(ctx, between.From+1))
		restored := value(w.log("copy").OpenValue(ctx, lsn))
		defer restored.Close()
		require.Len(w, value(io.ReadAll(restored)), 800)
	})
}
