package fsm

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A deleted log gets no marker, and a coordinator forgets a decision with the next one. So the item of the deletion
// keeps the commits, and a restored log writes their markers.

// trashCommitsMax bounds the commits of an item, which ignores further ones; see limits.go for what it takes to change it.
const trashCommitsMax = 4 * fragment.TxnsOpenMax

// trashCommit is a transaction that has committed after the deletion.
type trashCommit struct {
	producer int64
	serial   uint64
	// highestLog was the highest id then. A log that was restored earlier has taken the transaction for aborted.
	highestLog fragment.LogID
}

func (a trashCommit) compare(b trashCommit) int {
	return cmp.Or(cmp.Compare(a.producer, b.producer), cmp.Compare(a.serial, b.serial))
}

// NewCommitInTrash tells items of deleted logs that a transaction has committed. It skips those that are gone,
// and repeating it is no change.
func NewCommitInTrash(items []fragment.LogID, producer int64, serial uint64) *fsmpb.Command {
	c := &fsmpb.CommitInTrash{Producer: producer, Serial: serial}
	for _, id := range items {
		c.Items = append(c.Items, uint64(id))
	}
	return &fsmpb.Command{Command: &fsmpb.Command_CommitInTrash{CommitInTrash: c}}
}

// HasCommit reports whether the item knew of a transaction's commit before the log with an id was created.
func (t *TrashItem) HasCommit(producer int64, serial uint64, before fragment.LogID) bool {
	i, found := slices.BinarySearchFunc(t.commits, trashCommit{producer: producer, serial: serial}, trashCommit.compare)
	return found && t.commits[i].highestLog < before
}

func commitInTrash(s *State, c *fsmpb.CommitInTrash) {
	commit := trashCommit{producer: c.GetProducer(), serial: c.GetSerial(), highestLog: s.highestLog}
	for _, id := range c.GetItems() {
		old, ok := s.TrashItem(fragment.LogID(id))
		if !ok || old.Reason != TrashDeleted {
			continue
		}
		i, found := slices.BinarySearchFunc(old.commits, commit, trashCommit.compare)
		if found || len(old.commits) >= trashCommitsMax {
			continue
		}
		item := *old
		item.commits = slices.Concat(old.commits[:i], []trashCommit{commit}, old.commits[i:])
		storeTrashItem(s, &item)
	}
}

// putCommits is Frozen.records for the commits of an item.
func (t *TrashItem) putCommits(put func(*fsmpb.Record) bool) bool {
	for _, c := range t.commits {
		record := &fsmpb.TrashCommit{Producer: c.producer, Serial: c.serial, HighestLog: uint64(c.highestLog)}
		if !put(&fsmpb.Record{Record: &fsmpb.Record_TrashCommit{TrashCommit: record}}) {
			return false
		}
	}
	return true
}

func (l *loader) trashCommit(p *fsmpb.TrashCommit) error {
	if l.item == nil || len(l.item.Logs) > 0 {
		return errOrder
	}
	commit := trashCommit{producer: p.GetProducer(), serial: p.GetSerial(), highestLog: fragment.LogID(p.GetHighestLog())}
	if n := len(l.item.commits); n > 0 && l.item.commits[n-1].compare(commit) >= 0 {
		return errOrder
	}
	l.item.commits = append(l.item.commits, commit)
	return nil
}
