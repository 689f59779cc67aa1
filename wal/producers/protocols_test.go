package producers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestChangeCountsOnceApplied(t *testing.T) {
	var s ProtocolState
	producer := topics.Producer{ID: 7}
	at := api.Ack{From: 1, To: 3, Time: 100}
	change := ProtocolChange{
		Stream: &fragment.StreamState{Closed: 3},
		Kafka:  &producer,
		Txns:   s.Txns().Begin(fragment.OpenTxn{First: 1, Producer: 7}),
	}
	var record fragment.LogState
	s.Record(&change, at, &record)
	require.Equal(t, ProtocolState{}, s, "the chain may still refuse the record")
	require.True(t, s.AddsProducer(&change))

	require.Equal(t, ProtocolEffects{Closed: true}, s.Apply(&record))

	var attach fragment.LogState
	s.Store(&attach)
	var next ProtocolState
	next.Load(attach)
	for _, s := range []*ProtocolState{&s, &next} {
		require.True(t, s.Closed())
		require.Len(t, s.Txns().AllOpen(), 1)
		original, err := s.CheckKafka(producer, 2)
		require.NoError(t, err)
		require.Equal(t, at, original, "a retry")
		require.False(t, s.AddsProducer(&change))
	}
}

func TestPlainWriteAllocatesNothing(t *testing.T) {
	var s ProtocolState
	allocations := testing.AllocsPerRun(10, func() {
		var record fragment.LogState
		s.Record(&ProtocolChange{}, api.Ack{From: 1, To: 2}, &record)
		s.Apply(&record)
	})
	require.Zero(t, allocations)
	require.Equal(t, ProtocolState{}, s)
}
