package export

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/contract/chunks"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
)

func TestLargeValueIsExportedWithItsChunks(t *testing.T) {
	log := logOf("before")
	log.add(noon, "123456789", largevalue.Chunk{}.Header())
	log.add(noon, "", largevalue.Value{First: 2, Sum: chunks.Sum{Bytes: 9, Chunks: 1, CRC: 0xe3069283}}.Header())

	var warning error
	w := newWorld(t, log)
	x := w.exporter(Config{})
	x.warner = newWarner(func(err error) { warning = err })
	require.NoError(t, x.Pass(t.Context()))
	require.Equal(t, ranges{{1, 4}}, w.exported())
	require.ErrorContains(t, warning, "LSN 3 is a large value")

	newWorld(t, log).fails(where(t, "true"), wpd.ErrInvalid, "but not its chunks")
	w = newWorld(t, log)
	w.run(where(t, `!("wpd.value" in headers)`))
	require.Equal(t, ranges{{1, 2}}, w.exported())
}
