package fsm

import (
	"cmp"

	"github.com/wpd-io/wpd/fragment"
)

// A deleted topic that is restored under its own name has new logs, but must keep its id for Kafka clients. Some of
// them, for example franz-go, never accept another id for a topic that they know. So partition 0 has a FormerID.
// An earlier state of a topic that lived on gets a new id, because clients may have read beyond its end.

// LogByFormerID returns the log with a FormerID.
func (s *State) LogByFormerID(id fragment.LogID) (*Log, bool) {
	return s.formerIDs.Get(&Log{FormerID: id})
}

// formerID returns the FormerID of a partition's new log. All logs that ever have one value have the same
// name, so at most one of them exists.
func (t *TrashItem) formerID(name string, partition int) fragment.LogID {
	if t.Reason != TrashDeleted || name != t.Name() || partition != 0 {
		return 0
	}
	return cmp.Or(t.Logs[0].FormerID, t.Logs[0].ID)
}
