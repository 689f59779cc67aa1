package compat_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// appendKeyed appends entries with keys, and notes in l what the next cleaning leaves.
func appendKeyed(t *testing.T, log *wpd.Log, l *compat.Log, entries ...wpd.Entry) {
	t.Helper()
	w, err := log.Writer(t.Context())
	require.NoError(t, err)
	ack, err := w.AppendBatch(t.Context(), entries)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.Equal(t, end(l), ack.From)
	for _, e := range entries {
		key, _ := e.Key()
		replaced := slices.IndexFunc(l.Entries, func(old wpd.Entry) bool {
			oldKey, _ := old.Key()
			return slices.Equal(oldKey, key)
		})
		if replaced >= 0 {
			l.Entries = slices.Delete(l.Entries, replaced, replaced+1)
			l.Skipped++
		}
		e.LSN = end(l)
		e.Time = ack.Time.UTC()
		l.Entries = append(l.Entries, e)
	}
}

// replaceKey replaces a value that is in the released base. The caller must have the log cleaned.
func replaceKey(t *testing.T, s server, l *compat.Log) {
	t.Helper()
	log, err := s.dial(t).Log(t.Context(), l.Name)
	require.NoError(t, err)
	appendKeyed(t, log, l, wpd.Keyed([]byte("pear"), []byte("replaced by the current code")))
}

// eagerCleaning has each collection clean a log that has new entries.
func eagerCleaning() wpd.Compaction {
	return wpd.Compaction{Enabled: true, TombstoneAge: century, MaxLag: time.Microsecond, DirtyRatio: 0.01}
}

// fillTables writes the compacted logs and the compacted topic, and notes what the next cleaning leaves.
func (r *recorder) fillTables() {
	for _, name := range []string{"table", "secret-table"} {
		r.create(name, wpd.LogConfig{Compaction: eagerCleaning(), Encrypt: name == "secret-table"})
		appendKeyed(r.t, r.log(name), r.logs[name],
			wpd.Keyed([]byte("apple"), []byte("3")),
			wpd.Keyed([]byte("pear"), []byte("4"), wpd.Header{Key: "unit", Value: []byte("kg")}),
			wpd.Keyed([]byte("plum"), []byte("2")),
			wpd.Tombstone([]byte("plum")),
			wpd.Keyed([]byte("apple"), []byte("5")))
		r.append(name, 1, "") // entries without a key stay
	}

	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	topic := r.topic("compacted")
	for p := range topic.Partitions {
		produce(r.t, client, topic, p,
			compat.Record{Millis: 1e12 + 4, Key: []byte("kept"), Value: []byte{}, Headers: []compat.Header{{Key: "null"}}},
			compat.Record{Millis: 1e12 + 3, Key: []byte("a"), Value: []byte("replaced")},
			compat.Record{Millis: 1e12 + 2, Key: []byte("b"), Value: []byte("deleted")},
			compat.Record{Millis: 1e12 + 1, Key: []byte("b")},
			compat.Record{Millis: 1e12, Key: []byte("a"), Value: []byte("last")})
		topic.Partitions[p] = slices.Delete(topic.Partitions[p], 1, 3)
	}
}

// forkTable makes a fork that shares a base, and some entries after it.
func (r *recorder) forkTable() {
	r.append("table", 1, "")
	source := r.logs["table"]
	_, err := r.log("table").Fork(r.t.Context(), "table-fork", wpd.ForkOptions{})
	require.NoError(r.t, err)
	l := r.note("table-fork")
	l.ForkOf, l.ForkAt = source.Name, end(source)
	l.Entries = slices.Clone(source.Entries)
	l.Skipped = source.Skipped
	r.append("table-fork", 1, "")
}
