package fsm

import (
	"cmp"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// NewRestoreTrash creates a fork of each log of an item, with the configuration that the log had, and sets the
// item's Restored. partitions have the fork points, as for NewForkLog. The new logs take over the key of an encrypted
// item, so that erasing them erases all their entries. If a log still has that key, the command needs a new one.
// Result.Log is partition 0. Refused with *NotFoundError, whose What is "trash item", and as NewForkTopic is.
func NewRestoreTrash(item fragment.LogID, name string, now fragment.Micros, creator string, partitions []*fsmpb.ForkLog) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RestoreTrash{RestoreTrash: &fsmpb.RestoreTrash{
		Item: uint64(item), Name: name, CreatedMicros: int64(now), Creator: creator, Partitions: partitions,
	}}}
}

func (s *State) restoreTrash(c *fsmpb.RestoreTrash) (Result, error) {
	r, err := s.putTopic(s.planRestore(c))
	if err != nil {
		return Result{}, err
	}
	old, _ := s.TrashItem(fragment.LogID(c.GetItem()))
	item := *old
	item.Restored = r.Log.ID
	item.RestoredGroups = groupPatternsOf(c.GetGroups())
	storeTrashItem(s, &item)
	return r, nil
}

// NewFinishRestore clears an item's Restored, so that it can be restored again. It is no change if the item is
// gone, or another restore of it has begun.
func NewFinishRestore(item *TrashItem) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_FinishRestore{FinishRestore: &fsmpb.FinishRestore{Item: uint64(item.ID), Restored: uint64(item.Restored)}}}
}

func (s *State) finishRestore(c *fsmpb.FinishRestore) {
	old, ok := s.TrashItem(fragment.LogID(c.GetItem()))
	if !ok || uint64(old.Restored) != c.GetRestored() {
		return
	}
	item := *old
	item.Restored = 0
	item.RestoredGroups = nil
	storeTrashItem(s, &item)
	growTrashedTopic(s, item.Logs[0].ID)
}

func (s *State) planRestore(c *fsmpb.RestoreTrash) ([]*Log, error) {
	item, ok := s.TrashItem(fragment.LogID(c.GetItem()))
	if !ok {
		return nil, &NotFoundError{What: "trash item", Key: fmt.Sprint(c.GetItem())}
	}
	if err := s.CheckRestore(item, c.GetName(), c.GetCreator()); err != nil {
		return nil, err
	}
	if len(c.GetPartitions()) != len(item.Logs) {
		return nil, &InvalidError{Field: "restore", Reason: fmt.Sprintf("it has %d fork points for %d partitions", len(c.GetPartitions()), len(item.Logs))}
	}
	if hold := c.GetHold(); hold != "" {
		if err := checkHoldName(hold); err != nil {
			return nil, err
		}
	}
	if err := groupPatternsOf(c.GetGroups()).check(); err != nil {
		return nil, err
	}
	oldKey := item.Logs[0].Config.Key
	key := cmp.Or(keyOf(c.GetKeyId()), oldKey)
	if !key.IsZero() && key == oldKey && s.HasKey(key) {
		return nil, &InvalidError{Field: "restore", Reason: "another log has the item's key, so it needs a key of its own"}
	}
	var logs []*Log
	shared := 0
	oldTerms, newTerms := KnownTerms(s, item.Name()), KnownTerms(s, c.GetName())
	for p, source := range item.Logs {
		fork, err := source.planRestore(c.GetPartitions()[p])
		if err != nil {
			return nil, err
		}
		shared += len(fork.Shared)
		if s.cluster.Feature < LevelLongForks { // from there on no size is refused, because nobody can trim a deleted log
			if err := cmp.Or(source.checkSharedExtents(fork), s.checkTopicSharedExtents(item.Name(), shared)); err != nil {
				return nil, err
			}
		}
		l := source.restored(fork)
		l.ID = s.highestLog + 1 + fragment.LogID(p)
		l.Name = item.restoredName(c.GetName(), p)
		l.Created = fragment.Micros(c.GetCreatedMicros())
		l.Creator = c.GetCreator()
		l.FormerID = item.formerID(c.GetName(), p)
		l.InheritedFrom = 0
		l.Config.Key = key
		l.Config.Journal = l.Config.Journal && !c.GetNoJournal()
		l.Config.Topic = item.restoredTopic(s.highestLog + 1)
		if s.cluster.Feature >= levelCompleteTrash {
			_, partition := SplitPartition(source.Name)
			l.raiseTerm(max(oldTerms[partition], newTerms[p]))
		}
		if c.GetHold() != "" {
			l.Holds = []api.Hold{{Name: c.GetHold(), From: l.Start()}}
		}
		logs = append(logs, l)
	}
	return logs, nil
}

// CheckRestore returns why an item cannot be restored under a name, apart from its fork points and its key.
func (s *State) CheckRestore(item *TrashItem, name, creator string) error {
	if err := cmp.Or(checkNewName(s, name), CheckLogName(item.restoredName(name, len(item.Logs)-1))); err != nil {
		return err
	}
	if l, ok := s.Partition(name, 0); ok {
		return &ExistsError{Name: l.Name, ID: l.ID, Created: l.Created}
	}
	if l, ok := s.Log(item.Restored); ok {
		topic, _ := SplitPartition(l.Name)
		return &InvalidError{Field: "restore", Reason: fmt.Sprintf("the item is being restored as %q: repeat that to finish it", topic)}
	}
	if s.highestLog > highestMax-PartitionsMax {
		return &InvalidError{Field: "log id", Reason: "all are given out"}
	}
	return s.checkLogQuota(creator, uint64(len(item.Logs)))
}

// planRestore returns what a fork of the copy shares. It may not reach beyond what the copy has kept.
func (l TrashedLog) planRestore(point *fsmpb.ForkLog) (*fragment.Fork, error) {
	if l.Tail != 0 && point.GetAt() > uint64(l.Tail) {
		return nil, &RangeError{What: "fork point", Of: l.of(), Value: point.GetAt(), From: uint64(l.First), To: uint64(l.Tail) + 1}
	}
	return l.share(point)
}

// restored returns the record of a fork that differs from l as little as it can. It stays exclusive, so that
// only a writer of the same or a later term appends to it.
func (l *Log) restored(fork *fragment.Fork) *Log {
	next := *l
	next.Fork = fork
	next.ConfigVersion = 1
	next.Attachment = 0
	next.Extents = nil
	next.packed = nil
	next.Snapshots = l.snapshotsBetween(0, fork.At)
	next.ValueSpans = l.SpansBefore(fork.At)
	next.recoveredEnds = l.recoveredEndsUpTo(fork.At)
	return &next
}

// restoredName returns the name of a partition's new log. A topic that has grown from a plain log keeps that form.
func (t *TrashItem) restoredName(name string, partition int) string {
	if !t.Whole() || t.Logs[partition].Name == t.Name() {
		return name
	}
	return PartitionName(name, partition)
}

// restoredTopic returns what the new logs know of their topic. One partition alone becomes a plain log.
func (t *TrashItem) restoredTopic(first fragment.LogID) fragment.Topic {
	topic := t.Logs[0].Config.Topic
	if !t.Whole() || topic.ID == 0 {
		return fragment.Topic{}
	}
	topic.ID = first
	return topic
}
