package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

func newPinnable(t *testing.T) snapshotted {
	s := newSnapshotted(t)
	s.do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 2, Feature: 7}))
	s.do(fsm.NewSetFeature(6, 7))
	return s
}

// save commits a snapshot of log 1 that trims it and keeps no other.
func (s snapshotted) save(next fragment.LSN, now int64) *fsm.Log {
	commit := s.begin(0, next, 1, true)
	commit.GetCommitSnapshot().Snapshot.TimeMicros = now
	return s.do(commit)
}

func TestPinnedSnapshotIsNotReplaced(t *testing.T) {
	s := newPinnable(t)
	pin := fsm.NewPinSnapshot(1, s.save(10, 1).Snapshots[0].Data, 100)
	s.do(pin)
	s.do(fsm.NewPinSnapshot(1, 2, 50)) // a delayed one shortens nothing
	require.Equal(t, []fragment.LSN{10, 10, 10}, startAndSnapshots(s.save(10, 60)))

	encoded, err := proto.Marshal(pin)
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	golden, err := os.ReadFile("testdata/snapshot_pins.hex")
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(golden)), []string{hex.EncodeToString(encoded), hex.EncodeToString(snapshot.Bytes())})
	s.State, err = fsm.Restore(&snapshot, nil)
	require.NoError(t, err)

	require.Equal(t, []fragment.LSN{10, 10, 20}, startAndSnapshots(s.save(20, 99)))
	require.Equal(t, []fragment.LSN{30, 30}, startAndSnapshots(s.save(30, 100)))
	require.Equal(t, 1, s.dataLogs())
	require.ErrorIs(t, s.try(pin).Err, fsm.ErrNotFound)
}

func TestPinsAreBoundedAndStopNoOtherTrim(t *testing.T) {
	s := newPinnable(t)
	var l *fsm.Log
	for next := range fragment.LSN(12) {
		l = s.save(next+1, 1)
		s.do(fsm.NewPinSnapshot(1, l.Snapshots[len(l.Snapshots)-1].Data, 100))
	}
	require.Equal(t, []fragment.LSN{1, 1, 2, 3, 4, 5, 6, 7, 8, 12}, startAndSnapshots(l))
	require.Equal(t, []fragment.LSN{12, 12}, startAndSnapshots(s.do(fsm.NewTrim(1, 12, 12))))
	require.Equal(t, 1, s.dataLogs())
}
