package compat_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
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
