package fsm

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// A changed configuration also releases the entries of partitions that are added later. So the item of such a change
// gets a copy of each new partition, which follows its log as the others do.

// withAddedPartitions returns the logs of an earlier state of a topic, and then the partitions that it has got since.
// All have the earlier configuration, with the present number of partitions.
func withAddedPartitions(earlier, present []*Log) []*Log {
	if len(earlier) == 0 || len(present) <= len(earlier) {
		return earlier
	}
	config := earlier[0].Config
	config.Topic.ID = present[0].Config.Topic.ID
	config.Topic.Partitions = uint32(len(present))
	var all []*Log
	for _, l := range present {
		copied := *l
		if i := slices.IndexFunc(earlier, func(old *Log) bool { return old.ID == l.ID }); i >= 0 {
			copied = *earlier[i]
		}
		config.Attributes = copied.Config.Attributes
		copied.Config = config
		copied.Holds = nil
		all = append(all, &copied)
	}
	return all
}

// growTrashedTopic gives the items of changes to a topic the partitions that they lack. It evicts nothing, and
// reports whether all had room. The newest item comes first, because it stays longest.
func growTrashedTopic(s *State, first fragment.LogID) (complete bool) {
	if s.cluster.Feature < levelCompleteTrash {
		return true
	}
	present := s.partitionsOf(first)
	var lacking []*TrashItem
	for item := range s.TrashSharing(first) {
		ofChange := item.Reason == TrashRetention || item.Reason == TrashCompaction
		follows := item.Logs[0].ID == first && item.Logs[0].Tail == 0
		_, restoring := s.Log(item.Restored) // the restored logs are found by the item's partitions, so it grows afterwards
		if ofChange && follows && !restoring && len(item.Logs) < len(present) {
			lacking = append(lacking, item)
		}
	}
	if len(lacking) == 0 {
		return true
	}
	total, byOwner := 0, make(map[string]int)
	for item := range s.Trash() {
		total += len(item.Logs)
		byOwner[item.Owner] += len(item.Logs)
	}
	complete = true
	for _, item := range slices.Backward(lacking) {
		added := len(present) - len(item.Logs)
		if total+added > TrashLogsMax || byOwner[item.Owner]+added > TrashOwnerLogsMax {
			complete = false
			continue
		}
		total += added
		byOwner[item.Owner] += added
		s.putTrashItem(item.grown(present))
	}
	return complete
}

// grown returns a copy of the item that has all present partitions.
func (t *TrashItem) grown(present []*Log) *TrashItem {
	var earlier []*Log
	for _, l := range t.Logs {
		earlier = append(earlier, l.Log)
	}
	next := *t
	next.Logs = make([]TrashedLog, len(present))
	copy(next.Logs, t.Logs)
	for p, l := range withAddedPartitions(earlier, present) {
		next.Logs[p].Log = l
	}
	return &next
}
