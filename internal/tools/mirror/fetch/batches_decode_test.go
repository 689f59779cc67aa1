package fetch

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func TestBatchAboveTheLimitOfDecompression(t *testing.T) {
	const limit = 1 << 20 // lower than a mirror's, for speed
	client, err := kgo.NewClient(kgo.MaxDecompressBatchBytes(limit))
	require.NoError(t, err)
	defer client.Close()
	c := NewConverter(client.OptValue(kgo.WithDecompressor).(kgo.Decompressor))
	for codec := range int16(4) {
		large := batchAt(7, codec+1, -1, recordtest.Record{Value: make([]byte, 2*limit)})
		split, err := splitBatches(&kmsg.FetchResponseTopicPartition{RecordBatches: large}, 7)
		require.NoError(t, err)
		err = c.Each(split[0], func(records.Record) error { return nil })
		require.ErrorIs(t, err, ErrTooLarge, "codec %d", codec+1)
		require.ErrorContains(t, err, "offsets 7 to 7")
	}
}
