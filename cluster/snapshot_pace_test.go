package cluster

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

func TestSnapshotThresholdFollowsTheLogs(t *testing.T) {
	m, err := Open(t.Context(), Config{Bucket: newBucket(), SnapshotEntries: 2})
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	requireThreshold := func(want uint64) {
		require.NoError(t, m.Confirm(t.Context()))
		require.NoError(t, m.group.raft.Snapshot().Error())
		c := m.group.raft.ReloadableConfig()
		require.Equal(t, want, c.SnapshotThreshold)
		require.Equal(t, want, c.TrailingLogs)
	}
	for i := range 3 * logsPerEntry {
		propose(t, m, fmt.Sprint("log", i))
	}
	requireThreshold(3)
	_, err = m.Propose(t.Context(), fsm.NewDeleteLog(1))
	require.NoError(t, err)
	requireThreshold(2)
}

func TestInstalledSnapshotSharesUnchangedLogs(t *testing.T) {
	m, err := Open(t.Context(), Config{Bucket: newBucket()})
	require.NoError(t, err)
	defer func() { require.NoError(t, m.Close()) }()
	propose(t, m, "a")
	var snapshot bytes.Buffer
	require.NoError(t, m.Snapshot(t.Context(), &snapshot))
	before, _ := m.machine.copyState().LogByName("a")
	require.NoError(t, m.machine.Restore(io.NopCloser(&snapshot)))
	after, _ := m.machine.copyState().LogByName("a")
	require.Same(t, before, after)
}

func TestStartReadsNoCheckpointBeforeTheLastChange(t *testing.T) {
	faults := blobtest.NewFaults(blobtest.NewMem())
	dir, bucket := t.TempDir(), blobstore.New(faults, blobstore.Options{HedgePercent: -1})
	m := open(t, dir, bucket)
	for _, name := range []string{"a", "b"} {
		propose(t, m, name)
		_, err := checkpoint.Write(t.Context(), bucket, m.machine.copyState())
		require.NoError(t, err)
	}
	require.NoError(t, m.Close())
	reads := faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: checkpoint.PartsPrefix})
	require.NoError(t, open(t, dir, bucket).Close())
	require.Zero(t, reads.Hits())
}
