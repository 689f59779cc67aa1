package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func TestCompressionTypeWithRetries(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		const none, lz4, zstd = 0, 3, 4
		value := strings.Repeat("compressible ", 1000)
		for i, name := range []string{"producer", "zstd", "lz4"} {
			require.NoError(t, alter(conn, opSet, "compression.type", name))
			for n := range i + 1 { // the earlier batches come again under another setting
				require.EqualValues(t, n, produce(t, conn, 0, sequenced(int32(n), value)))
			}
		}
		p := conn.Fetch("t", 0, 0)
		require.Equal(t, []string{value, value, value}, valuesOf(t, p))
		_, attributes, err := recordtest.Decode(p.RecordBatches)
		require.NoError(t, err)
		require.Equal(t, []int16{none, zstd, lz4}, attributes)
		info, err := openLog(t, c, "t").Info(t.Context())
		require.NoError(t, err)
		require.InDelta(t, len(value), info.Bytes, float64(len(value)/4), "only the first batch has its full size")
	})
}
