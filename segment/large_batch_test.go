package segment

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// The largest batch comes where a sum is due, and behind a fragment with many notes.
func TestLargestBatchFitsItsObject(t *testing.T) {
	sent := recordtest.Encode(0, recordtest.Record{Value: make([]byte, fragment.KafkaBytesMax-80)})
	s := newStore()
	w := create(t, s, Options{FlushInterval: time.Hour})
	note := func(logs fragment.LogID) {
		for log := range logs {
			state := fragment.LogState{Log: 2 + log, Attachment: 1, End: 1, Producers: []fragment.ProducerState{{ID: 1, Epoch: 1, Name: strings.Repeat("n", 250)}}}
			_, err := w.Note(nil, state)
			require.NoError(t, err)
		}
		require.NoError(t, w.Flush(t.Context()))
	}
	next := fragment.LSN(1)
	appendLargest := func() uint64 {
		k := fragment.NewKafkaBuilder(len(sent))
		copy(k.Bytes(), sent)
		b, _, err := k.Finish(fragment.KafkaOptions{})
		require.NoError(t, err)
		b.Stamp(fragment.Stamp{Log: 1, Attachment: 1, Epoch: testChain.Epoch, From: next, Time: 1})
		next++
		require.NoError(t, w.Reserve(t.Context(), fairqueue.Flow{}, b.Len()))
		n, err := w.Append(single(1, b, 0, newAck(t)))
		require.NoError(t, err)
		require.NoError(t, w.Flush(t.Context()))
		require.Len(t, whole(t, s, n).Batches, 1)
		return n
	}
	note(4000)
	require.EqualValues(t, 3, appendLargest(), "an empty fragment repeats the notes")
	for w.Durable() < fragment.SumEvery-1 {
		note(1)
	}
	require.EqualValues(t, fragment.SumEvery+1, appendLargest(), "an empty fragment has the sum")
	require.NotNil(t, whole(t, s, fragment.SumEvery).Directory.Index)
	require.EqualValues(t, fragment.SumEvery+2, appendLargest())
	require.NoError(t, w.Close(t.Context()))
}
