package raftstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftstore"
)

func TestNothingIsWrittenWhileTheDirectoryIsAway(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	require.NoError(t, os.Mkdir(dir, 0o700))
	var gone error
	o := options()
	o.CheckDir = func() error { return gone }
	s, err := raftstore.Open(dir, o)
	require.NoError(t, err)
	create := func() (raft.SnapshotSink, error) {
		return s.Snapshots.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	}
	begun, err := create()
	require.NoError(t, err)

	require.NoError(t, os.Rename(dir, dir+".away"))
	require.NoError(t, os.Mkdir(dir, 0o700))
	gone = errors.New("the directory is gone")
	require.ErrorIs(t, begun.Close(), gone)
	_, err = create()
	require.ErrorIs(t, err, gone)
	_, err = s.Snapshots.List()
	require.ErrorIs(t, err, gone)
	_, _, err = s.Snapshots.Open(begun.ID())
	require.ErrorIs(t, err, gone)
	require.NoError(t, s.CloseClean())

	require.NoError(t, os.Remove(dir), "it is empty")
	require.NoError(t, os.Rename(dir+".away", dir))
	open(t, dir)
}
