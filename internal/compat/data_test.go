package compat_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/compat"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/offline"
)

// TestStoredData opens the released bucket and data directory, and goes on writing.
func TestStoredData(t *testing.T) {
	data := compat.ReleasedData(t)
	before := verify(t, data)
	require.NotZero(t, before.Sealed, "the data has sealed chains")
	require.Greater(t, before.Chains, before.Sealed, "the data has open chains")
	continueLogs(t, data)
}

// TestStoredSnapshot restores the released metadata snapshot into a new data directory.
func TestStoredSnapshot(t *testing.T) {
	data := compat.ReleasedData(t)
	data.DataDir = filepath.Join(t.TempDir(), "restored")
	run(t, current(t), nil, "cluster", "snapshot", "restore", data.Snapshot, "--bucket", data.Bucket, "--data-dir", data.DataDir, "--yes")
	continueLogs(t, data)
}

// TestStoredObjects proves that the released data covers the object format.
func TestStoredObjects(t *testing.T) {
	kinds, codecs := map[fragment.Kind]bool{}, map[wpd.Codec]bool{}
	for _, path := range objectFiles(t, compat.ReleasedData(t)) {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		object, err := fragment.Decode(b)
		require.NoError(t, err, path)
		kinds[object.Head.Kind] = true
		for _, batches := range object.Batches {
			for _, batch := range batches {
				codecs[batch.Codec()] = true
			}
		}
	}
	require.Equal(t, map[wpd.Codec]bool{wpd.CodecNone: true, wpd.CodecS2: true, wpd.CodecZstd: true}, codecs)
	for _, kind := range []fragment.Kind{fragment.KindOpening, fragment.KindFragment, fragment.KindSeal, fragment.KindIndex} {
		require.True(t, kinds[kind], "no object of kind %v", kind)
	}
}

// objectFiles returns the files of all chain and index objects.
func objectFiles(t *testing.T, data compat.Data) (files []string) {
	t.Helper()
	for _, dir := range []string{"chains", "index"} {
		found, err := filepath.Glob(filepath.Join(strings.TrimPrefix(data.Bucket, "file://"), dir, "*", "*"))
		require.NoError(t, err)
		files = append(files, found...)
	}
	return files
}

// continueLogs reads every log, appends to it, and reads it again after a restart.
func continueLogs(t *testing.T, data compat.Data) {
	t.Helper()
	for range 2 {
		n, err := node.Open(t.Context(), node.Config{Bucket: data.Bucket, DataDir: data.DataDir, MinFree: -1})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })

		var want, got []string
		for info, err := range n.Client().Logs(t.Context(), "") {
			require.NoError(t, err)
			got = append(got, info.Name)
		}
		for i := range data.Logs {
			l := &data.Logs[i]
			want = append(want, l.Name)
			log, err := n.Client().Log(t.Context(), l.Name)
			require.NoError(t, err)
			requireLog(t, log, l)
			appendEntries(t, log, l)
			requireLog(t, log, l)
		}
		require.Equal(t, want, got, "a deleted log stays deleted")
		require.NoError(t, n.Close())
	}
	after := verify(t, data)
	require.Equal(t, after.Chains, after.Sealed)
}

func requireLog(t *testing.T, log *wpd.Log, want *compat.Log) {
	t.Helper()
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	got := &compat.Log{Name: info.Name, ID: info.ID, Config: info.Config, First: info.First, Producers: map[string]uint64{}}
	for entry, err := range log.Read(t.Context(), wpd.Earliest) {
		require.NoError(t, err, want.Name)
		got.Entries = append(got.Entries, entry)
	}
	for producer, err := range log.Producers(t.Context()) {
		require.NoError(t, err, want.Name)
		got.Producers[producer.Name] = producer.Last
	}
	require.Empty(t, cmp.Diff(want, got, cmp.Comparer(bytes.Equal)), want.Name)

	if want.First > 1 {
		_, err := log.Reader(t.Context(), wpd.From(want.First-1))
		require.ErrorAs(t, err, new(*wpd.TrimmedError))
	}
}

// appendEntries resumes each named producer of the log, or else writes as a new one. It
// adds the acknowledged entries to l.
func appendEntries(t *testing.T, log *wpd.Log, l *compat.Log) {
	t.Helper()
	if len(l.Producers) == 0 {
		l.Producers["new"] = 0
	}
	for name, stored := range l.Producers {
		options := []wpd.WriterOption{wpd.ProducerID(name)}
		if l.Name == "exclusive" {
			_, err := log.Writer(t.Context())
			require.ErrorAs(t, err, new(*wpd.FencedError))
			options = append(options, wpd.Exclusive())
		}
		w, err := log.Writer(t.Context(), options...)
		require.NoError(t, err)
		require.Equal(t, stored, w.Stored(), "producer %s of %s", name, l.Name)

		entry := wpd.Entry{LSN: l.First + wpd.LSN(len(l.Entries)), Data: []byte("appended by the current code")}
		ack, err := w.AppendBatch(t.Context(), []wpd.Entry{entry})
		require.NoError(t, err)
		require.Equal(t, entry.LSN, ack.From)
		require.NoError(t, w.Close())
		entry.Time = ack.Time
		l.Entries = append(l.Entries, entry)
		l.Producers[name]++
	}
}

func verify(t *testing.T, data compat.Data) *offline.Report {
	t.Helper()
	bucket, err := blobstore.Open(t.Context(), data.Bucket, blobstore.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, bucket.Close()) }()
	report, err := offline.Verify(t.Context(), bucket, offline.VerifyOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Problems)
	require.NotZero(t, report.Entries)
	return report
}
