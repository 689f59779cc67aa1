package compat_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// readSnapshot returns the bytes of a log's newest snapshot, or nil.
func readSnapshot(t *testing.T, log *wpd.Log, info wpd.LogInfo) []byte {
	t.Helper()
	if len(info.Snapshots) == 0 {
		return nil
	}
	snapshot, err := log.OpenSnapshot(t.Context())
	require.NoError(t, err, info.Name)
	b, err := io.ReadAll(snapshot)
	require.NoError(t, err, info.Name)
	require.NoError(t, snapshot.Close())
	return b
}

// readValues returns the bytes of the large values among a log's entries, or nil.
func readValues(t *testing.T, log *wpd.Log, entries []wpd.Entry) (values map[wpd.LSN][]byte) {
	t.Helper()
	for _, e := range entries {
		if _, large := e.LargeValue(); !large {
			continue
		}
		value, err := log.OpenValue(t.Context(), e.LSN)
		require.NoError(t, err)
		if values == nil {
			values = map[wpd.LSN][]byte{}
		}
		values[e.LSN], err = io.ReadAll(value)
		require.NoError(t, err)
		require.NoError(t, value.Close())
	}
	return values
}

// saveSnapshot notes the snapshot as the newest of two.
func (r *recorder) saveSnapshot(name string, next wpd.LSN, data string) {
	options := wpd.SnapshotOptions{Keep: 2, Codec: wpd.CodecZstd}
	info, err := r.log(name).SaveSnapshot(r.t.Context(), wpd.Before(next), strings.NewReader(data), options)
	require.NoError(r.t, err)
	l := r.logs[name]
	l.Snapshots = append(l.Snapshots, info)
	l.Snapshot = []byte(data)
}

// saveSnapshots saves an empty snapshot, one that a fork shares, an encrypted one, and one that is deleted again.
func (r *recorder) saveSnapshots() {
	r.create("state", wpd.LogConfig{})
	r.append("state", 2, "")
	r.saveSnapshot("state", 2, "")
	r.saveSnapshot("state", 4, strings.Repeat("the state before LSN 4 ", 100))

	state := r.logs["state"]
	r.fork("state", "state-fork", 6)
	r.logs["state-fork"].Snapshots = slices.Clone(state.Snapshots)
	r.logs["state-fork"].Snapshot = state.Snapshot

	r.create("secret-state", wpd.LogConfig{Encrypt: true})
	r.append("secret-state", 1, "")
	r.saveSnapshot("secret-state", 2, "deleted")
	r.saveSnapshot("secret-state", 4, "a secret state")
	secret := r.logs["secret-state"]
	require.NoError(r.t, r.log("secret-state").DeleteSnapshot(r.t.Context(), secret.Snapshots[0].ID))
	secret.Snapshots = secret.Snapshots[1:]
}

// appendValue appends a large value between ordinary entries, and saves a snapshot that ends among its chunks.
func (r *recorder) appendValue() {
	const name = "values"
	r.create(name, wpd.LogConfig{EntryBytesMax: 4096})
	r.append(name, 1, "")
	l := r.logs[name]
	first := end(l)
	value := []byte(strings.Repeat("a large value ", 1000))
	w, err := r.log(name).Writer(r.t.Context())
	require.NoError(r.t, err)
	lsn, err := w.AppendValue(r.t.Context(), bytes.NewReader(value), []wpd.Header{{Key: "type", Value: []byte("text")}})
	require.NoError(r.t, err)
	require.NoError(r.t, w.Close())
	require.Greater(r.t, lsn, first+1, "it has several chunks")

	l.Entries = readAll(r.t, r.log(name)) // the call does not tell the time, or the header that describes the value
	l.Skipped = uint64(lsn - first)
	l.Values = map[wpd.LSN][]byte{lsn: value}
	r.append(name, 1, "")
	r.saveSnapshot(name, first+1, "the state before the value")
}

// pinSnapshot leaves two snapshots with metadata in a log that keeps one, because a reader has pinned the first.
func (r *recorder) pinSnapshot() {
	const name = "pinned"
	r.create(name, wpd.LogConfig{})
	r.append(name, 2, "")
	log, l := r.log(name), r.logs[name]
	save := func(next wpd.LSN, data string) {
		info, err := log.SaveSnapshot(r.t.Context(), wpd.Before(next), strings.NewReader(data), wpd.SnapshotOptions{Metadata: "about " + data})
		require.NoError(r.t, err)
		l.Snapshots = append(l.Snapshots, info)
		l.Snapshot = []byte(data)
	}
	save(2, "the pinned state")
	pinned, err := log.OpenSnapshot(r.t.Context())
	require.NoError(r.t, err)
	save(4, "the newer state")
	require.NoError(r.t, pinned.Close())
	require.Len(r.t, r.info(name).Snapshots, 2)
}

// interleaveValue begins a log with a large value that has a batch of another writer between its chunks.
func (r *recorder) interleaveValue() {
	const name = "interleaved"
	r.create(name, wpd.LogConfig{EntryBytesMax: 4096})
	half := []byte(strings.Repeat("a large value ", 1000))
	between := emptyReader(func() {
		require.Eventually(r.t, func() bool { return r.info(name).Tail > 1 }, time.Minute, 10*time.Millisecond, "no chunk is stored")
		r.append(name, 1, "")
	})
	w, err := r.log(name).Writer(r.t.Context())
	require.NoError(r.t, err)
	lsn, err := w.AppendValue(r.t.Context(), io.MultiReader(bytes.NewReader(half), between, bytes.NewReader(half)), nil)
	require.NoError(r.t, err)
	require.NoError(r.t, w.Close())

	l := r.logs[name]
	l.Entries = readAll(r.t, r.log(name))
	l.Skipped = uint64(lsn) - uint64(len(l.Entries))
	l.Values = map[wpd.LSN][]byte{lsn: slices.Concat(half, half)}
}

// emptyReader has no bytes, and calls the function when it is read.
type emptyReader func()

func (f emptyReader) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// trimInterleaved trims between two entries of the other writer. Only the span tells that a value lies around them.
func trimInterleaved(t *testing.T, client *wpd.Client, l *compat.Log) {
	t.Helper()
	log, err := client.Log(t.Context(), l.Name)
	require.NoError(t, err)
	require.NoError(t, log.Trim(t.Context(), l.Entries[1].LSN))
	requireLog(t, log, l)
}
