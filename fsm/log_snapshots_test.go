package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// snapshotted is a state whose log 1 is encrypted, has a size limit, and has an exclusive writer of generation 1.
type snapshotted struct {
	*fsm.State
	t *testing.T
}

func newSnapshotted(t *testing.T) snapshotted {
	s := snapshotted{fsm.New(), t}
	s.do(fsm.NewInitCluster(fragment.ClusterID{1}, 6))
	s.do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 6}))
	s.do(fsm.NewGrantChain("n", 1, fsm.Grant{Window: 1}))
	s.do(fsm.NewCreateLog("l", fsm.LogConfig{EntryBytesMax: 100, RetentionBytes: 1, Key: fragment.KeyID{7}}, 1))
	s.do(fsm.NewAttach(1, 1, 1, 0, false))
	s.do(fsm.NewOpenExclusive(1, 1, 1))
	return s
}

func (s snapshotted) try(c *fsmpb.Command) fsm.Result {
	r, err := s.Apply(s.AppliedIndex()+1, c)
	require.NoError(s.t, err)
	require.NoError(s.t, s.Check())
	return r
}

func (s snapshotted) do(c *fsmpb.Command) *fsm.Log {
	s.t.Helper()
	r := s.try(c)
	require.NoError(s.t, r.Err)
	return r.Log
}

// begin begins a snapshot of log 1, and returns the command that commits it.
func (s snapshotted) begin(g fragment.Generation, next fragment.LSN, keep uint32, trim bool) *fsmpb.Command {
	s.t.Helper()
	data := s.do(fsm.NewBeginSnapshot(1, g, next, 2))
	return fsm.NewCommitSnapshot(1, g, fsm.LogSnapshot{Data: data.ID, Next: next, KeepFrom: next, Bytes: 3, Chunks: 2, Checksum: 5, Time: 6}, keep, trim)
}

func (s snapshotted) dataLogs() int { return len(slices.Collect(s.Logs(fsm.SnapshotPrefix))) }

// startAndSnapshots returns the first LSN of a log, and then the Next of each of its snapshots.
func startAndSnapshots(l *fsm.Log) []fragment.LSN {
	all := []fragment.LSN{l.Start()}
	for _, x := range l.Snapshots {
		all = append(all, x.Next)
	}
	return all
}

func TestFenceRefusesDelayedTrimAndSnapshot(t *testing.T) {
	s := newSnapshotted(t)
	trim := fsm.NewTrim(1, 5, 5)
	trim.GetTrim().Generation = 1
	committed := s.begin(1, 7, 1, false)
	s.do(committed)
	delayed := s.begin(1, 10, 1, true)
	ofReplica := s.begin(0, 8, 2, false)

	s.do(fsm.NewOpenExclusive(1, 1, 2))
	require.Equal(t, 2, s.dataLogs(), "the fenced writer's unfinished snapshot is deleted")
	require.Equal(t, s.AppliedIndex(), s.Collection().Changed)
	for _, c := range []*fsmpb.Command{trim, delayed, fsm.NewBeginSnapshot(1, 1, 10, 2)} {
		require.Equal(t, &fsm.StaleError{What: "generation", Of: "log 1", Have: 2, Want: 1}, s.try(c).Err)
	}
	s.do(committed) // a repeat learns that it had succeeded
	s.do(fsm.NewAbortSnapshot(1, 2))
	require.Equal(t, []fragment.LSN{1, 7, 8}, startAndSnapshots(s.do(ofReplica)))
	require.Equal(t, 2, s.dataLogs())
}

func TestSnapshotsAreBounded(t *testing.T) {
	s := newSnapshotted(t)
	evicted := s.begin(0, 50, 1, false)
	for range 4 {
		s.begin(1, 50, 1, false)
	}
	require.Equal(t, 4, s.dataLogs())
	require.ErrorContains(t, s.try(evicted).Err, "no unfinished snapshot")
	require.ErrorContains(t, s.try(s.begin(1, 50, api.SnapshotsMax+1, false)).Err, "outside of [1, 8]")
	s.do(fsm.NewOpenExclusive(1, 1, 2))

	s.do(s.begin(2, 10, 2, false))
	overtaken := s.begin(0, 15, 2, false)
	require.Equal(t, []fragment.LSN{10, 10, 20}, startAndSnapshots(s.do(s.begin(2, 20, 2, true))))
	require.Equal(t, []fragment.LSN{10, 10, 20}, startAndSnapshots(s.do(s.begin(2, 20, 2, true))), "the same LSN replaces")
	require.ErrorContains(t, s.try(overtaken).Err, "newest snapshot")
	s.do(fsm.NewSetHold(1, "h", 25))
	require.Equal(t, []fragment.LSN{25, 30}, startAndSnapshots(s.do(s.begin(2, 30, 1, true))))
	require.Equal(t, 2, s.dataLogs())
	s.do(fsm.NewReleaseHold(1, "h"))
	s.do(fsm.NewDeleteLog(1))
	require.Zero(t, s.LogCount())
}

func TestNewestSnapshotHoldsItsEntries(t *testing.T) {
	s := newSnapshotted(t)
	s.do(s.begin(1, 10, 2, false))
	newest := s.do(s.begin(1, 20, 2, false)).Snapshots[1]
	require.Equal(t, &api.HeldError{Log: "l", Hold: api.Hold{Name: api.SnapshotHold, From: 20}}, s.try(fsm.NewTrim(1, 21, 30)).Err)
	s.do(fsm.NewExpire(1, []fsm.Expiry{{Log: 1, Version: 1, Before: 30}}))
	l, _ := s.Log(1)
	require.Equal(t, []fragment.LSN{20, 20}, startAndSnapshots(l))
	require.Equal(t, 1, s.dataLogs())
	s.do(fsm.NewDeleteSnapshot(1, newest.Data))
	require.Zero(t, s.dataLogs())
	s.do(fsm.NewTrim(1, 21, 30))
	require.ErrorAs(t, s.try(fsm.NewBeginSnapshot(1, 1, 20, 2)).Err, new(*fsm.RangeError))
}

func TestForkSharesSnapshots(t *testing.T) {
	s := newSnapshotted(t)
	s.do(fsm.NewTrim(1, 5, 5))
	s.do(s.begin(1, 10, 2, false))
	s.do(s.begin(1, 20, 2, false))
	create := fsm.NewCreateLog("fork", fsm.LogConfig{EntryBytesMax: 100, Key: fragment.KeyID{8}}, 1).GetCreateLog()
	require.ErrorContains(t, s.try(fsm.NewForkLog(create, 1, 9, 0)).Err, "fork it at LSN 10 or later")
	fork := s.do(fsm.NewForkLog(create, 1, 10, 0))
	require.Equal(t, []fragment.LSN{5, 10}, startAndSnapshots(fork))
	fork = s.do(fsm.NewTrim(fork.ID, 10, 10))
	require.Equal(t, []fragment.KeyID{{8}, {7}}, fork.Keys(), "it shares no entry, but the snapshot")
	s.do(fsm.NewDeleteLog(1))
	require.Equal(t, 1, s.dataLogs())

	var stored bytes.Buffer
	require.NoError(t, s.Snapshot(&stored))
	golden, err := os.ReadFile("testdata/log_snapshots.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(stored.Bytes()))
	s.State, err = fsm.Restore(&stored, nil)
	require.NoError(t, err)
	require.Equal(t, fork.Snapshots, s.SnapshotUser(fork.Snapshots[0].Data).Snapshots)
	s.do(fsm.NewDeleteLog(fork.ID))
	require.Zero(t, s.LogCount())
}
