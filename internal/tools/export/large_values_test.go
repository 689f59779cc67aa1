package export

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// logWithValue has a large value at LSN 5, and the chunks of failed appends at 3 and 6.
func logWithValue() *fakeLog {
	log := logOf("before")
	log.add(noon, "1234", largevalue.Chunk{}.Header())
	log.add(noon, "failed", largevalue.Chunk{ID: largevalue.ID{1}}.Header())
	log.add(noon, "56789", largevalue.Chunk{Index: 1}.Header())
	value := largevalue.Value{First: 2, Sum: largevalue.Sum{Bytes: 9, Chunks: 2, CRC: 0xe3069283}}
	log.add(noon, "", wpd.Header{Key: "own"}, value.Header())
	log.add(noon, "failed", largevalue.Chunk{ID: largevalue.ID{2}}.Header())
	return log
}

func TestLargeValueIsOneRow(t *testing.T) {
	for _, c := range []Config{{}, where(t, "true")} {
		w := newWorld(t, logWithValue())
		w.run(c)
		w.run(c) // it compares the last row with the log
		require.Len(t, w.keys(), 1)
		rows := readRows[row](w, w.keys()[0])
		require.Len(t, rows, 2)
		require.EqualValues(t, 5, rows[1].LSN)
		require.Equal(t, "123456789", string(rows[1].Data))
		require.Len(t, rows[1].Headers, 1)
	}
}

func TestLargeValueWithoutItsBeginningIsTrimmed(t *testing.T) {
	log := logWithValue()
	log.trimmed = 2
	w := newWorld(t, log)
	x := w.exporter(Config{From: 3})
	require.NoError(t, x.Pass(t.Context()))
	require.Equal(t, ranges{{5, 6}}, x.trimmed)
	require.Empty(t, w.keys())
}

func TestLargeValueThatFitsNoRow(t *testing.T) {
	log := logOf("before")
	log.add(noon, "", largevalue.Value{First: 1, Sum: largevalue.Sum{Bytes: valueBytesMax + 1}}.Header())
	newWorld(t, log).fails(Config{}, wpd.ErrInvalid, "LSN 2 is a large value")
	w := newWorld(t, log)
	w.run(where(t, `!("wpd.value" in headers)`))
	require.Equal(t, ranges{{1, 2}}, w.exported())
}
