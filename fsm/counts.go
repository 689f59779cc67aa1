package fsm

import (
	"bytes"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// logCounts are derived from the logs, so that no command and no periodic task must look at all of them.
type logCounts struct {
	internal        int
	laterPartitions int // users' logs that are not partition 0
	keys            int // different keys in State.keyLinks
}

// chainUse counts what the logs have on a chain. The trash does not count. A chain without extents has no chainUse.
type chainUse struct {
	epoch    fragment.Epoch
	extents  int // own and shared
	userLogs int // those of LogsOn that are not internal
}

// TopicCount returns the number of users' logs, where the partitions of a topic count as one.
func TopicCount(s *State) int { return s.UserLogCount() - s.counts.laterPartitions }

// UserLogCountOn returns how many of the logs of LogsOn are not internal.
func UserLogCountOn(s *State, e fragment.Epoch) int {
	use, _ := s.chainUses.Get(chainUse{epoch: e})
	return use.userLogs
}

// recount updates the counts for a log whose record changes. Either record may be nil.
func recount(s *State, old, next *Log) {
	countLog(s, old, -1)
	countLog(s, next, 1)
	recountExtents(s, old, next)
	if from, to := userEpoch(old), userEpoch(next); from != to {
		addChainUse(s, chainUse{epoch: from, userLogs: -1})
		addChainUse(s, chainUse{epoch: to, userLogs: 1})
	}
	relinkKeys(s, old, next)
}

func countLog(s *State, l *Log, n int) {
	if l == nil {
		return
	}
	if Internal(l.Name) {
		s.counts.internal += n
	} else if _, partition := SplitPartition(l.Name); partition != 0 {
		s.counts.laterPartitions += n
	}
}

// userEpoch returns the chain in whose userLogs a log counts, or 0.
func userEpoch(l *Log) fragment.Epoch {
	if l == nil || Internal(l.Name) {
		return 0
	}
	return linkOf(l).epoch
}

// noLog stands for the record before a log's creation, and after its deletion.
var noLog Log

// recountExtents unpacks only the runs that differ, so that a command does not cost more as a log ages.
func recountExtents(s *State, old, next *Log) {
	if old == nil {
		old = &noLog
	}
	if next == nil {
		next = &noLog
	}
	oldRuns, nextRuns := differing(old.packed, next.packed, func(a, b extentRun) bool { return bytes.Equal(a, b) })
	gone, added := old.Extents, next.Extents
	if len(oldRuns)+len(nextRuns) > 0 {
		gone = (&Log{packed: oldRuns, Extents: gone}).AllExtents()
		added = (&Log{packed: nextRuns, Extents: added}).AllExtents()
	}
	gone, added = differing(gone, added, func(a, b Extent) bool { return a.Epoch == b.Epoch })
	for _, x := range added {
		addChainUse(s, chainUse{epoch: x.Epoch, extents: 1})
	}
	for _, x := range gone {
		addChainUse(s, chainUse{epoch: x.Epoch, extents: -1})
	}
	if old.Fork == next.Fork && old.First == next.First {
		return
	}
	for _, x := range next.Shared() {
		addChainUse(s, chainUse{epoch: x.Epoch, extents: 1})
	}
	for _, x := range old.Shared() {
		addChainUse(s, chainUse{epoch: x.Epoch, extents: -1})
	}
}

// differing returns two lists without the beginning and the end that they have in common.
func differing[T any](a, b []T, equal func(T, T) bool) (_, _ []T) {
	for len(a) > 0 && len(b) > 0 && equal(a[0], b[0]) {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && equal(a[len(a)-1], b[len(b)-1]) {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return a, b
}

func addChainUse(s *State, change chainUse) {
	if change.epoch == 0 {
		return
	}
	use, _ := s.chainUses.Get(change)
	change.extents += use.extents
	change.userLogs += use.userLogs
	if change == (chainUse{epoch: change.epoch}) {
		s.chainUses.Delete(change)
		return
	}
	s.chainUses.ReplaceOrInsert(change)
}

// relinkKeys updates keyLinks for a log whose record changes. Either record may be nil.
func relinkKeys(s *State, old, next *Log) {
	var from, to []fragment.KeyID
	if old != nil {
		from = old.Keys()
	}
	if next != nil {
		to = next.Keys()
	}
	if slices.Equal(from, to) {
		return
	}
	for _, key := range from {
		s.keyLinks.Delete(keyLink{key, old.ID})
		if !KeyInUse(s, key) {
			s.counts.keys--
		}
	}
	for _, key := range to {
		if !KeyInUse(s, key) {
			s.counts.keys++
		}
		s.keyLinks.ReplaceOrInsert(keyLink{key, next.ID})
	}
}
