package topicio_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
)

func namesOf(t *topicio.Topic) (names []string) {
	for _, l := range t.Partitions {
		names = append(names, l.Name())
	}
	return names
}

func TestOpenFindsThePartitions(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		require.Equal(w, []string{"t~0", "t~1", "t~2"}, namesOf(w.open()))
		_, err := topicio.Open(w.Context(), w.client, "other")
		require.ErrorIs(w, err, wpd.ErrNotFound)
	})
}

func TestPlainLogIsATopicThatCanGrow(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.partitions[0].name = "t"
		w.partitions[0].partitions = 0
		topic := w.open()
		require.Equal(w, []string{"t"}, namesOf(topic))

		w.grow(3)
		require.NoError(w, topic.Refresh(w.Context()))
		require.Equal(w, []string{"t", "t~1", "t~2"}, namesOf(topic))
		require.Equal(w, 3, topic.Info.Partitions)
	})
}

func TestRefreshTakesNoPartitionOfALaterTopic(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		topic := w.open()
		w.grow(2)
		w.service.beforeLookup = func() { w.partitions[0].err = api.ErrDeleted }
		require.ErrorIs(w, topic.Refresh(w.Context()), wpd.ErrDeleted)
		require.Len(w, topic.Partitions, 1)
	})
}

func TestPartitionErrorSpeaksOfOffsets(t *testing.T) {
	for want, cause := range map[string]error{
		"partition 3: offsets 4 to 6 are lost: injected":               &wpd.DataLossError{From: 5, To: 8, Err: errInjected},
		"partition 3: offset 4 is trimmed; the first offset left is 7": &wpd.TrimmedError{LSN: 5, First: 8},
		"partition 3: offset 7 lies beyond the end offset 4":           &wpd.BeyondTailError{LSN: 8, Tail: 5},
		"partition 3: injected":                                        errInjected,
		"the topic was deleted":                                        wpd.ErrDeleted,

		"partition 3: the cluster was restored from a copy that ends at offset 4, before offset 7": &wpd.BeyondTailError{LSN: 8, Tail: 5, Restored: true},
	} {
		err := topicio.InPartition(3, cause)
		require.EqualError(t, err, want)
		require.ErrorIs(t, err, cause)
	}
	require.NoError(t, topicio.InPartition(3, nil))
}

func TestRecordOf(t *testing.T) {
	e := wpd.Keyed([]byte("key"), []byte("value"))
	e.LSN = 5
	r := topicio.RecordOf(3, e)
	require.Equal(t, []any{3, int64(4), "key", "value"}, []any{r.Partition, r.Offset, string(r.Key), string(r.Value)})
}
