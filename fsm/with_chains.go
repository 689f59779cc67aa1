package fsm

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// WithChains returns a copy of s with other records for some chains, as a recovery has found them in the bucket.
// The caller must restore the invariants before it stores the result. Like Freeze, it must not overlap with another
// use of s.
func WithChains(s *State, chains []Chain) *State {
	copied := s.Freeze().s
	for _, c := range chains {
		copied.highestEpoch = max(copied.highestEpoch, c.Epoch)
		copied.putChain(&c)
	}
	return copied
}

// WithLogs is WithChains for logs. records has them by the item of the trash whose copies they replace, and the logs
// themselves under 0.
func WithLogs(s *State, records map[fragment.LogID][]*Log) *State {
	copied := s.Freeze().s
	for _, l := range records[0] {
		copied.putLog(new(*l))
	}
	for id, logs := range records {
		old, ok := copied.TrashItem(id)
		if !ok {
			continue
		}
		item := *old
		item.Logs = slices.Clone(old.Logs)
		for _, l := range logs {
			item.Logs[slices.IndexFunc(item.Logs, func(x TrashedLog) bool { return x.ID == l.ID })].Log = l
		}
		old.eachLink(copied.trashLinks.Delete)
		copied.putTrashItem(&item)
	}
	return copied
}
