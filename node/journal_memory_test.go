package node_test

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// TestJournalBufferCountsMemory compares what appends that wait for their upload take of the
// buffer with what they take of the heap. It measures the whole process, so it is not parallel.
func TestJournalBufferCountsMemory(t *testing.T) {
	const appends = 4000
	ctx, registry := t.Context(), prometheus.NewRegistry()
	cfg := node.Config{Bucket: "mem://", DataDir: t.TempDir(), NoSync: true, JournalCopies: 1, Registerer: registry}
	cfg.Log.UploadInterval = time.Hour
	announced := make(chan int64, 1)
	cfg.Log.OnJournalBuffer = func(bytes int64) { announced <- bytes }
	n, err := node.Open(ctx, cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.Empty(t, announced)
	log, err := n.Logs().Create(ctx, "log", api.LogConfig{Durability: api.DurabilityJournal})
	require.NoError(t, err)
	producer, err := n.Logs().OpenProducer(ctx, api.OpenRequest{Log: log.ID})
	require.NoError(t, err)
	require.EqualValues(t, 96<<20, <-announced)

	var seq uint64
	send := func(codec fragment.Codec, data []byte) {
		var b fragment.BatchBuilder
		require.NoError(t, b.Add(nil, data))
		seq++
		batch := b.Finish(fragment.BatchMeta{Codec: codec, Producer: producer.ID, ProducerEpoch: producer.Epoch, FirstSeq: seq, LowestSeq: seq})
		done := make(chan error, 1)
		require.NoError(t, n.Logs().Append(ctx, api.AppendRequest{Log: log.ID, Batch: batch}, func(_ api.Ack, err error) { done <- err }))
		require.NoError(t, <-done)
	}
	measure := func() (counted, heap float64) {
		families, err := registry.Gather()
		require.NoError(t, err)
		for _, f := range families {
			if f.GetName() == "wpd_segment_buffered_bytes" {
				counted = f.GetMetric()[0].GetGauge().GetValue()
			}
		}
		runtime.GC()
		runtime.GC() // empties the pools
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return counted, float64(m.HeapAlloc)
	}
	repetitive := bytes.Repeat([]byte("x"), 8<<10)
	for name, appendOne := range map[string]func(){
		"batches":            func() { send(fragment.CodecNone, []byte("x")) },
		"compressed batches": func() { send(fragment.CodecS2, repetitive) },
		"posts": func() {
			_, err := n.Logs().Streams().Do(ctx, streams.Request{Log: log.ID, Post: &streams.Post{Messages: [][]byte{[]byte("x")}}})
			require.NoError(t, err)
		},
	} {
		appendOne()
		counted0, heap0 := measure()
		for range appends {
			appendOne()
		}
		counted, heap := measure()
		t.Logf("%s: each counts for %.0f bytes and takes %.0f", name, (counted-counted0)/appends, (heap-heap0)/appends)
		require.GreaterOrEqual(t, counted-counted0, heap-heap0, name)
	}
}
