package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

var smallEntries = LogConfig{EntryBytesMax: 100}

func (r *recovering) deleteAt(c *fsmpb.Command, now fragment.Micros) {
	DateDeletion(r.State, c, now)
	require.NoError(r.t, r.Proposable(c))
	r.do(c)
}

func requireDeletions(t *testing.T, s *State, wantForgotten, wantLast uint64) {
	t.Helper()
	forgotten, last := Deletions(s)
	require.Equal(t, [2]uint64{wantForgotten, wantLast}, [2]uint64{forgotten, last})
}

func TestDeletedLogsAreRecorded(t *testing.T) {
	r := newRecovering(t, LevelDeletedLogs)
	for range 3 {
		r.write()
	}
	r.do(NewAttach(1, 3, r.tail, 3, false))
	fork := r.do(NewForkLog(NewCreateLog("fork", smallEntries, 1).GetCreateLog(), 1, r.tail+5, 2)).Log
	unwritten := r.do(NewCreateLog("unwritten", smallEntries, 1)).Log
	internal := r.do(NewCreateInternalLog("$x", smallEntries, 1)).Log
	r.do(NewAttach(internal.ID, 1, 1, 0, false))
	topic := r.do(NewCreateTopic("t", LogConfig{EntryBytesMax: 100, Topic: fragment.Topic{Partitions: 3}}, 1, "")).Log
	r.do(NewAttach(topic.ID, 1, 1, 0, false))
	r.do(NewAttach(topic.ID+2, 1, 1, 0, false))
	r.do(NewDetach(topic.ID+2, r.HighestAttachment(), 5))
	r.do(NewAttach(topic.ID+2, 2, 5, r.HighestAttachment(), false))

	r.do(NewSetTrashWindow(100))
	trashed := NewDeleteLog(1)
	KeepInTrash(trashed, &fsmpb.KeepInTrash{TimeMicros: 10})
	r.deleteAt(trashed, 10)
	early := r.Freeze().Copy()
	r.deleteAt(NewDeleteLog(unwritten.ID), 11)
	r.deleteAt(NewDeleteLog(internal.ID), 12)
	r.deleteAt(NewDeleteLog(fork.ID), 13)
	r.deleteAt(NewDeleteTopic(topic.ID), 14)
	want := []*DeletedLog{
		{Number: 1, ID: 1, Name: "a", Epochs: [2]fragment.Epoch{3, 3}, Time: 10},
		{Number: 2, ID: fork.ID, Name: "fork", Inherited: true, Time: 13},
		{Number: 3, ID: topic.ID, Name: "t~0", Epochs: [2]fragment.Epoch{0, 1}, Time: 14},
		{Number: 4, ID: topic.ID + 2, Name: "t~2", Epochs: [2]fragment.Epoch{1, 2}, Time: 14},
	}
	require.Equal(t, want, slices.Collect(DeletedSince(r.State, 0)))
	require.Equal(t, want[3:], slices.Collect(DeletedSince(r.State, 3)))
	require.Empty(t, slices.Collect(DeletedSince(r.State, math.MaxUint64)))

	r.do(NewForgetDeletions(1))
	require.Equal(t, want[:1], slices.Collect(DeletedSince(early, 0)), "a copy does not follow")
	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/deleted_logs.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	for _, s := range []*State{r.State, restored} {
		requireDeletions(t, s, 1, 4)
		require.Equal(t, want[1:], slices.Collect(DeletedSince(s, 0)))
		got, _ := Deleted(s, fork.ID)
		require.Equal(t, want[1], got)
		_, known := Deleted(s, 1)
		require.False(t, known)
	}

	mustApply(t, restored, NewForgetDeletions(math.MaxUint64))
	requireDeletions(t, restored, 4, 4)
	r.recover()
	requireDeletions(t, r.State, 4, 4)
}

func TestDeletionsAreNotRecordedBelowLevel9(t *testing.T) {
	r := newRecovering(t, LevelDeletedLogs-1)
	r.write()
	r.deleteAt(NewDeleteLog(1), 10)
	requireDeletions(t, r.State, 0, 0)

	dated := NewDeleteTopic(1)
	dated.GetDeleteTopic().TimeMicros = 10
	for golden, c := range map[string]*fsmpb.Command{"e205050801d00f0a": dated, "c20903d00f01": NewForgetDeletions(1)} {
		require.Equal(t, &LevelError{Need: 9, Have: 8}, r.Proposable(c))
		b, err := Encode(c)
		require.NoError(t, err)
		require.Equal(t, golden, hex.EncodeToString(b))
	}
}

// A recovery changes a log's record by deleting and adopting it.
func TestRecoveryRecordsNoDeletion(t *testing.T) {
	r := newRecovering(t, LevelDeletedLogs)
	r.write()
	r.do(NewDeletePartition(1))
	requireDeletions(t, r.State, 0, 0)
}

func TestDeletedLogsAreBounded(t *testing.T) {
	const beyond = 10
	s := newRecovering(t, LevelDeletedLogs).State
	epoch := mustApply(t, s, NewGrantChain("n", 1, Grant{Window: 1})).Epoch
	apply := func(c *fsmpb.Command) *Log { // without a check of the whole state
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
		return r.Log
	}
	for i := range DeletedLogsMax + beyond {
		id := apply(NewCreateLog(fmt.Sprintf("account/%012d", i), smallEntries, 1)).ID
		apply(NewAttach(id, epoch, 1, 0, false))
		deletion := NewDeleteLog(id)
		DateDeletion(s, deletion, 1_800_000_000e6)
		apply(deletion)
	}
	requireDeletions(t, s, beyond, DeletedLogsMax+beyond)
	require.Equal(t, DeletedLogsMax, s.deleted.byID.Len())

	snapshot := snapshotOf(t, s)
	t.Logf("a full list of names with 20 bytes takes %d bytes of a snapshot", len(snapshot))
	require.Less(t, len(snapshot), DeletedLogsMax*(20+24))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	requireDeletions(t, restored, beyond, DeletedLogsMax+beyond)
}
