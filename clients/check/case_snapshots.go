//go:build unix

package main

import (
	"bytes"
	"io"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// wantSnapshot requires the log's newest snapshot.
func (t *trial) wantSnapshot(log *wpd.Log, next wpd.LSN, want []byte) {
	s, err := log.OpenSnapshot(t.ctx)
	require.NoError(t, err)
	got, err := io.ReadAll(s)
	require.NoError(t, err)
	require.NoError(t, s.Close())
	require.Equal(t, next, s.Info().Next)
	t.wantBytes(want, got)
}

func (t *trial) wantBytes(want, got []byte) {
	require.True(t, bytes.Equal(want, got), "the snapshot's %d bytes differ from the %d that were saved", len(got), len(want))
}

func saveAndRestore(t *trial) {
	stored, log := t.begin("a", "b", "c", "d")
	r := t.call(log, "readSnapshot", nil)
	require.Nil(t, r.Data, "the data of a log without a snapshot")
	require.Equal(t, position{LogID: stored.ID(), NextLSN: 1}, t.positionOf(r))

	// A chunk can be empty, or larger than a message.
	chunks := [][]byte{[]byte("head"), {}, randomBytes(2<<20 + 1), []byte("tail")}
	t.call(log, "saveSnapshot", fields{"chunks": [][]byte{}, "nextLsn": "2"})
	require.EqualValues(t, 1, t.info(stored).First, "the first LSN without a trim")
	t.call(log, "saveSnapshot", fields{"chunks": chunks, "nextLsn": "3", "trim": true})
	t.await("the trim", func() bool { return t.info(stored).First == 2 })
	require.Len(t, t.info(stored).Snapshots, 2)
	t.wantSnapshot(stored, 3, slices.Concat(chunks...))

	r = t.call(log, "readSnapshot", nil)
	t.wantBytes(slices.Concat(chunks...), r.Data)
	t.wantRead(t.readAll(log, fields{"position": r.Position, "linearizable": true}), "c", "d")

	t.wantRefusal(t.try(log, "saveSnapshot", fields{"chunks": chunks, "nextLsn": "2"}).Error, "STALE")
	t.wantRefusal(t.try(log, "saveSnapshot", fields{"chunks": chunks, "nextLsn": "99"}).Error, "BEYOND_TAIL")

	// An empty snapshot is not the same as none.
	t.call(log, "saveSnapshot", fields{"chunks": [][]byte{}, "nextLsn": "4"})
	r = t.call(log, "readSnapshot", nil)
	require.Equal(t, []byte{}, r.Data)
	require.EqualValues(t, 4, t.positionOf(r).NextLSN)
}

func saveAsFencedWriter(t *trial) {
	stored, log := t.begin()
	writer := t.open(log, "writer", fields{"term": "1"})
	t.append(writer, "a", "b")
	t.call(log, "saveSnapshot", fields{"chunks": [][]byte{[]byte("in time")}, "nextLsn": "2", "writer": writer})
	t.takeOver(stored, 2)
	r := t.try(log, "saveSnapshot", fields{"chunks": [][]byte{[]byte("too late")}, "nextLsn": "3", "writer": writer})
	t.wantError(r.Error, "FencedError")
	t.abandon(writer)
	t.wantSnapshot(stored, 2, []byte("in time"))
}

// breakTransfers lets a library choose between a repeat and an error. A part of a snapshot must never pass for the whole.
func breakTransfers(t *trial) {
	stored, log := t.begin("a", "b")
	older := randomBytes(2 << 20)
	t.call(log, "saveSnapshot", fields{"chunks": [][]byte{older}, "nextLsn": "2"})

	var r reply
	t.cutAfter(1<<20, func() { r = t.try(log, "readSnapshot", nil) })
	if r.Error == nil {
		t.wantBytes(older, r.Data)
	} else {
		t.wantError(r.Error, "UnavailableError")
	}

	newer := [][]byte{randomBytes(1 << 20), randomBytes(1 << 20)}
	require.NotNil(t, t.try(log, "saveSnapshot", fields{"chunks": newer, "nextLsn": "3", "fail": true}).Error, "the source has failed")
	t.wantSnapshot(stored, 2, older)

	t.call(log, "tail", nil) // the rest of the failed upload has then passed
	t.cutAfter(1<<20, func() { r = t.try(log, "saveSnapshot", fields{"chunks": newer, "nextLsn": "3"}) })
	if r.Error == nil {
		t.wantSnapshot(stored, 3, slices.Concat(newer...))
		return
	}
	require.Contains(t, []string{"UnavailableError", "UnknownOutcomeError"}, r.Error.Type, r.Error.Message)
	t.wantSnapshot(stored, 2, older)
}
