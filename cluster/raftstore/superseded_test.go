package raftstore_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftstore"
)

// The log has the entries 3 to 6, of term 1.
func TestSnapshotSupersedesALogThatLacksItsLastEntry(t *testing.T) {
	for name, c := range map[string]struct {
		index, term uint64 // of the snapshot
		first, last uint64 // of the log afterwards
	}{
		"before the log":                  {2, 2, 3, 6},
		"at an entry of the same term":    {4, 1, 3, 6},
		"at an entry of another term":     {4, 2, 5, 6},
		"at the first entry, other term":  {3, 2, 4, 6},
		"beyond the log, in its own term": {9, 1, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, t.TempDir())
			appendCommands(t, s, 3, 6)
			var covered []uint64
			snapshots, err := raftstore.Superseding(s.Snapshots, s.Logs, func(index uint64) { covered = append(covered, index) })
			require.NoError(t, err)

			sink := beginSnapshot(t, snapshots, c.index, c.term)
			requireLog(t, s.Logs, 3, 6) // the snapshot is not durable yet
			require.NoError(t, sink.Close())
			requireLog(t, s.Logs, c.first, c.last)
			require.Equal(t, []uint64{c.index}, covered)
		})
	}
}

// A crash came after a snapshot was installed and later entries were stored, but before the old entries were deleted.
func TestSupersedingResumesAfterACrash(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	appendCommands(t, s, 1, 3)
	snapshot(t, s.Snapshots, 2, 1)
	snapshot(t, s.Snapshots, 9, 2)
	require.NoError(t, s.Logs.StoreLog(command(10, 2)))
	require.NoError(t, s.Close())

	s = open(t, dir) // the hole from 4 to 9 is not damage
	var covered uint64
	_, err := raftstore.Superseding(s.Snapshots, s.Logs, func(index uint64) { covered = index })
	require.NoError(t, err)
	requireLog(t, s.Logs, 10, 10)
	require.EqualValues(t, 9, covered)
}
