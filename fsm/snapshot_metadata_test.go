package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func stateWithOneLog(t *testing.T, level uint64) *State {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, level))
	mustApply(t, s, NewCreateLog("l", LogConfig{EntryBytesMax: 100}, 1))
	return s
}

// commitWithMetadata begins a snapshot that replaces that of log 1, and returns the command that commits it.
func commitWithMetadata(t *testing.T, s *State, metadata string) *fsmpb.Command {
	data := mustApply(t, s, NewBeginSnapshot(1, 0, 1, 2)).Log
	return NewCommitSnapshot(1, 0, LogSnapshot{Data: data.ID, Next: 1, KeepFrom: 1, Time: 3, Metadata: metadata}, 1, false)
}

func TestSnapshotMetadataIsStored(t *testing.T) {
	s := stateWithOneLog(t, 7)
	commit := commitWithMetadata(t, s, "term 7\xff")
	mustApply(t, s, commit)
	encoded, err := proto.Marshal(commit)
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	golden, err := os.ReadFile("testdata/snapshot_metadata.hex")
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(golden)), []string{hex.EncodeToString(encoded), hex.EncodeToString(snapshot.Bytes())})

	s, err = Restore(&snapshot, nil)
	require.NoError(t, err)
	l, _ := s.Log(1)
	require.Equal(t, "term 7\xff", l.Snapshots[0].Metadata)
	require.Equal(t, 7, s.snapshotMetadataBytes)
}

func TestSnapshotMetadataIsBounded(t *testing.T) {
	s := stateWithOneLog(t, 7)
	save := func(n int) error {
		commit := commitWithMetadata(t, s, strings.Repeat("x", n))
		r, err := s.Apply(s.AppliedIndex()+1, commit)
		require.NoError(t, err)
		return r.Err
	}
	require.ErrorAs(t, save(SnapshotMetadataBytesMax+1), new(*InvalidError))
	require.NoError(t, save(SnapshotMetadataBytesMax))
	require.Equal(t, SnapshotMetadataBytesMax, thaw(t, s.Freeze()).snapshotMetadataBytes)
	require.NoError(t, save(9))

	const ofOtherLogs = snapshotMetadataTotalMax - 10
	s.snapshotMetadataBytes += ofOtherLogs
	require.ErrorAs(t, save(11), new(*QuotaError))
	require.NoError(t, save(10))
	fork := mustApply(t, s, NewForkLog(NewCreateLog("fork", LogConfig{EntryBytesMax: 100}, 4).GetCreateLog(), 1, 1, 0)).Log
	require.Equal(t, ofOtherLogs+20, s.snapshotMetadataBytes)
	require.NoError(t, save(10), "it adds nothing")
	mustApply(t, s, NewDeleteLog(fork.ID))
	require.NoError(t, save(0))
	require.Equal(t, ofOtherLogs, s.snapshotMetadataBytes)
}
