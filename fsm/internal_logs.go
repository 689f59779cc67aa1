package fsm

import (
	"iter"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// InternalPrefix begins the names of the logs that wpd keeps for itself. No user's log can
// have such a name, because CheckName refuses the character.
const InternalPrefix = "$"

// GroupLogsPrefix begins the names of the internal logs that keep consumer groups.
const GroupLogsPrefix = InternalPrefix + "groups/"

// TransactionLogsPrefix begins the names of the internal logs that keep transactional ids.
const TransactionLogsPrefix = InternalPrefix + "transactions/"

// UsesTransactions reports whether any log of the cluster may hold a transaction.
func (s *State) UsesTransactions() bool {
	for range s.Logs(TransactionLogsPrefix) {
		return true
	}
	return false
}

// Internal reports whether a name is that of an internal log.
func Internal(name string) bool { return strings.HasPrefix(name, InternalPrefix) }

// NewCreateInternalLog is NewCreateLog for a name that begins with InternalPrefix.
func NewCreateInternalLog(name string, c LogConfig, created fragment.Micros) *fsmpb.Command {
	command := NewCreateLog(name, c, created)
	command.GetCreateLog().Internal = true
	return command
}

// UserLogCount returns the number of logs that are not internal.
func (s *State) UserLogCount() int { return s.LogCount() - s.counts.internal }

// checkStoredName is CheckName for a log that may be internal, or a partition.
func checkStoredName(name string) error {
	if Internal(name) {
		return CheckName(strings.TrimPrefix(name, InternalPrefix))
	}
	return CheckLogName(name)
}

func checkNameOf(s *State, c *fsmpb.CreateLog) error {
	if c.GetInternal() {
		return checkNewName(s, strings.TrimPrefix(c.GetName(), InternalPrefix))
	}
	return checkNewName(s, c.GetName())
}

// InUse reports whether a log needs a base or the data log of a snapshot. Logs in the trash count.
func (s *State) InUse(internal fragment.LogID) bool {
	for range s.TrashSharing(internal) {
		return true
	}
	return s.BaseUser(internal) != nil || s.SnapshotUser(internal) != nil
}

// users yields the logs that have a forkLink of that name from an internal log.
func (s *State) users(name string, internal fragment.LogID) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		s.forks.AscendRange(forkLink{name: name, log: internal}, forkLink{name: name, log: internal + 1}, func(k forkLink) bool {
			l, _ := s.Log(k.fork)
			return yield(l)
		})
	}
}

func firstLog(logs iter.Seq[*Log]) *Log {
	for l := range logs {
		return l
	}
	return nil
}
