package fsm_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// newTrashing is newSnapshotted with the trash on.
func newTrashing(t *testing.T) snapshotted {
	s := newSnapshotted(t)
	s.do(fsm.NewSetTrashWindow(100))
	return s
}

func kept(c *fsmpb.Command, owner string, tails ...uint64) *fsmpb.Command {
	fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: 9, Owner: owner, Tails: tails})
	return c
}

func (s snapshotted) keep(c *fsmpb.Command, tails ...uint64) *fsm.TrashItem {
	s.t.Helper()
	r := s.try(kept(c, "ann", tails...))
	require.NoError(s.t, r.Err)
	require.NotNil(s.t, r.Trash)
	return r.Trash.Kept
}

func restoreAt(item *fsm.TrashItem, name string, points ...uint64) *fsmpb.Command {
	var forks []*fsmpb.ForkLog
	for _, at := range points {
		forks = append(forks, &fsmpb.ForkLog{At: at, TimeMicros: 9})
	}
	return fsm.NewRestoreTrash(item.ID, name, 10, "", forks)
}

func topicOf(partitions uint32) fsm.LogConfig {
	return fsm.LogConfig{EntryBytesMax: 100, Topic: fragment.Topic{Partitions: partitions, Settings: "{}"}}
}

func TestTrashKeepsWhatADeletedLogNeeded(t *testing.T) {
	s := newTrashing(t)
	s.do(fsm.NewTrim(1, 5, 5))
	s.do(s.begin(1, 10, 1, false))
	s.begin(1, 20, 1, false)
	item := s.keep(fsm.NewDeleteLog(1))
	s.do(fsm.NewBeginSeal(1, 0, "n"))
	s.do(fsm.NewSeal(1, fsm.Seal{At: 2, Index: fragment.IndexRef{Key: "i", Size: 1}}))

	require.ErrorIs(t, s.try(fsm.NewTrim(1, 6, 6)).Err, fsm.ErrNotFound, "it stays deleted")
	require.Equal(t, fsm.Ranges{{From: 5, To: fsm.NoEnd}}, fsm.Union(s.Uses(1, 1)))
	require.Empty(t, s.Retirable())
	require.Equal(t, 1, s.dataLogs(), "only the unfinished snapshot is gone")
	require.Equal(t, map[string][]string{fragment.KeyID{7}.String(): {"l (in the trash)"}}, s.KeyUsers())
	require.False(t, s.DeletedSource("l"), "HTTP would refuse the name")

	s.do(fsm.NewPurgeTrash([]fragment.LogID{item.ID, item.ID, 999}))
	require.Empty(t, s.Uses(1, 1))
	require.Equal(t, []fragment.Epoch{1}, s.Retirable())
	require.Zero(t, s.LogCount())
}

func TestTrashTakesOnlyChangesThatRelease(t *testing.T) {
	age := func(a fragment.Micros) func(*fsm.LogConfig) { return func(c *fsm.LogConfig) { c.RetentionAge = a } }
	size := func(n uint64) func(*fsm.LogConfig) { return func(c *fsm.LogConfig) { c.RetentionBytes = n } }
	lag := func(l fragment.Micros) func(*fsm.LogConfig) {
		return func(c *fsm.LogConfig) { c.Compaction.MinLag = l }
	}
	tombstones := func(d time.Duration) func(*fsm.LogConfig) {
		return func(c *fsm.LogConfig) { c.Compaction.TombstoneAge = fragment.Micros(d.Microseconds()) }
	}
	compact := func(c *fsm.LogConfig) { c.Compaction.Enabled = true }
	s := newTrashing(t)
	for i, step := range []struct {
		change func(*fsm.LogConfig)
		want   fsm.TrashReason
	}{
		{size(5), 0}, {size(4), fsm.TrashRetention}, {size(0), 0}, {age(9), fsm.TrashRetention}, {age(9), 0}, {age(8), fsm.TrashRetention},
		{compact, fsm.TrashCompaction}, {compact, 0}, {lag(5), 0}, {lag(4), fsm.TrashCompaction},
		{tombstones(api.TombstoneAgeDefault), 0}, {tombstones(0), 0}, {tombstones(api.TombstoneAgeDefault - time.Second), fsm.TrashCompaction},
	} {
		old, _ := s.Log(1)
		config := old.Config
		step.change(&config)
		c := kept(fsm.NewConfigureLog(1, old.ConfigVersion, config), "")
		r := s.try(c)
		require.Equal(t, step.want != 0, r.Trash != nil, i)
		if r.Trash != nil {
			require.Equal(t, step.want, r.Trash.Kept.Reason, i)
			require.Equal(t, old.Config, r.Trash.Kept.Logs[0].Config, i)
		}
		require.Nil(t, s.try(c).Trash, "a repeat keeps nothing")
	}

	empty := s.do(fsm.NewCreateLog("empty", fsm.LogConfig{EntryBytesMax: 1}, 1))
	require.Nil(t, s.try(kept(fsm.NewConfigureLog(empty.ID, 1, fsm.LogConfig{EntryBytesMax: 1, RetentionAge: 1}), "")).Trash)
	require.Nil(t, s.try(kept(fsm.NewTrim(1, 1, 1), "")).Trash)
	s.do(fsm.NewSetHold(1, "audit", 1))
	before := len(slices.Collect(s.Trash()))
	require.Error(t, s.try(kept(fsm.NewDeleteLog(1), "")).Err)
	require.Error(t, s.try(kept(fsm.NewTrim(1, 2, 2), "")).Err)
	s.do(fsm.NewSetTrashWindow(0))
	s.do(kept(fsm.NewDeleteLog(empty.ID), ""))
	require.Len(t, slices.Collect(s.Trash()), before)
}

func TestItemOfALivingLogHasAnEnd(t *testing.T) {
	s := newTrashing(t)
	bounded := s.keep(fsm.NewTrim(1, 5, 8), 8)
	open := s.keep(fsm.NewTrim(1, 20, 20))
	s.do(fsm.NewDetach(1, 1, 30))
	s.do(fsm.NewAttach(1, 1, 30, 1, false))
	s.do(fsm.NewTrim(1, 40, 40))
	require.Len(t, s.Uses(1, 2), 1, "the later extent is only the log's")

	s.do(fsm.NewPurgeTrash([]fragment.LogID{open.ID}))
	require.Equal(t, fsm.Ranges{{From: 1, To: 8}, {From: 40, To: fsm.NoEnd}}, fsm.Union(s.Uses(1, 1)))
	require.ErrorAs(t, s.try(restoreAt(bounded, "old", 9)).Err, new(*fsm.InvalidError), "the log has the key")
	c := restoreAt(bounded, "old", 9)
	c.GetRestoreTrash().KeyId = bytes.Repeat([]byte{8}, 16)
	require.ErrorAs(t, s.try(c).Err, new(*fsm.RangeError))

	open = s.keep(fsm.NewTrim(1, 45, 45))
	s.do(fsm.NewDetach(1, 2, 50))
	open, _ = s.TrashItem(open.ID)
	last, _ := open.Logs[0].Last()
	require.EqualValues(t, 50, last.End)
}

func TestRestoreOfATopic(t *testing.T) {
	s := newTrashing(t)
	first := s.do(fsm.NewCreateTopic("t", topicOf(2), 1, ""))
	s.do(fsm.NewAttach(first.ID+1, 1, 1, 0, false))
	partition := s.keep(fsm.NewTrim(first.ID+1, 3, 7), 7)
	topic := s.keep(fsm.NewDeleteTopic(first.ID))
	require.Equal(t, []string{"t~1", "t"}, []string{partition.Name(), topic.Name()})

	require.ErrorIs(t, s.try(restoreAt(topic, "l", 1, 9)).Err, fsm.ErrExists)
	require.ErrorAs(t, s.try(restoreAt(topic, strings.Repeat("n", fsm.NameBytesMax), 1, 9)).Err, new(*fsm.NameError))
	restored := s.do(restoreAt(topic, "t", 1, 9))
	require.Equal(t, fragment.Topic{ID: restored.ID, Partitions: 2, Settings: "{}"}, restored.Config.Topic)
	second, _ := s.Partition("t", 1)
	require.Equal(t, []fragment.LSN{3, 9}, []fragment.LSN{second.Start(), second.OwnFirst()})
	require.ErrorContains(t, s.try(restoreAt(topic, "again", 1, 9)).Err, `is being restored as "t"`)

	plain := s.do(restoreAt(partition, "one", 7))
	require.Equal(t, []any{"one", fragment.LSN(1), fragment.Topic{}}, []any{plain.Name, plain.Start(), plain.Config.Topic})
}

func TestOwnerEvictsOnlyItsOwnItems(t *testing.T) {
	s := newTrashing(t)
	apply := func(c *fsmpb.Command) fsm.Result { // without the check of the whole state, which takes too long here
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
		return r
	}
	deleteOne := func(owner string) *fsm.TrashChange {
		topic := apply(fsm.NewCreateTopic("t", topicOf(fsm.PartitionsMax), 1, "")).Log
		return apply(kept(fsm.NewDeleteTopic(topic.ID), owner)).Trash
	}
	const share = fsm.TrashOwnerLogsMax / fsm.PartitionsMax
	oldest := deleteOne("owner 0").Kept
	for n := 1; n < fsm.TrashLogsMax/fsm.PartitionsMax; n++ {
		require.Empty(t, deleteOne(fmt.Sprint("owner ", n/share)).Removed)
		if n == 2*share-1 {
			change := deleteOne("owner 1")
			require.Len(t, change.Removed, 1)
			require.Equal(t, "owner 1", change.Removed[0].Owner)
		}
	}
	require.Equal(t, &fsm.TrashChange{Full: true}, deleteOne("late"))
	require.Equal(t, []*fsm.TrashItem{oldest}, deleteOne("owner 0").Removed)
}

func TestTrashInASnapshot(t *testing.T) {
	s := newTrashing(t)
	s.do(s.begin(1, 10, 1, false))
	for a := range fragment.Attachment(4) {
		s.do(fsm.NewDetach(1, a+1, fragment.LSN(20+a)))
		s.do(fsm.NewAttach(1, 1, fragment.LSN(20+a), a+1, false))
	}
	s.keep(fsm.NewTrim(1, 5, 30), 30)
	s.keep(fsm.NewDeleteTopic(s.do(fsm.NewCreateTopic("t", topicOf(2), 1, "")).ID))
	restored := s.do(restoreAt(s.keep(fsm.NewDeleteLog(1)), "l", 31))
	require.Equal(t, []any{fragment.KeyID{7}, fragment.Generation(1), 1}, []any{restored.Config.Key, restored.Generation, len(restored.Snapshots)})
	s.keep(fsm.NewDeleteLog(restored.ID))
	s.do(s.NewRestartTrashWindow(50))

	golden, err := os.ReadFile("testdata/trash.hex")
	require.NoError(t, err)
	var stored bytes.Buffer
	require.NoError(t, s.Snapshot(&stored))
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(stored.Bytes()))

	packed, err := fsm.Restore(bytes.NewReader(stored.Bytes()), nil)
	require.NoError(t, err)
	var again bytes.Buffer
	require.NoError(t, packed.Snapshot(&again))
	require.Equal(t, stored.Bytes(), again.Bytes())
	require.Len(t, packed.Uses(1, 1), 3)
	for item := range packed.Trash() {
		require.EqualValues(t, 50+100, packed.TrashExpiry(item))
	}
}

func TestTrashNeedsItsLevel(t *testing.T) {
	s := snapshotted{fsm.New(), t}
	init := fsm.NewInitCluster(fragment.ClusterID{1}, 5)
	init.GetInitCluster().TrashWindowMicros = 1
	require.Error(t, s.try(init).Err)
	s.do(fsm.NewInitCluster(fragment.ClusterID{1}, 5))
	s.do(fsm.NewSetFeature(5, 6))
	require.Zero(t, s.TrashWindow(), "an upgrade leaves it off")
}

func TestRestartKeepsAWindowThatChangedMeanwhile(t *testing.T) {
	s := snapshotted{fsm.New(), t}
	s.do(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	s.do(fsm.NewSetTrashWindow(100))
	restart := s.NewRestartTrashWindow(50)
	s.do(fsm.NewSetTrashWindow(300))
	s.do(restart)
	require.EqualValues(t, 50+300, s.TrashExpiry(&fsm.TrashItem{}))
}
