package retention

import (
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// PausedLogs counts the logs whose retention a recovery has paused.
func PausedLogs(s *fsm.State) (count uint64) {
	if s.Cluster().Incarnation <= 1 {
		return 0
	}
	for l := range s.Logs("") {
		if slices.ContainsFunc(l.Holds, func(h fsm.Hold) bool { return h.Name == api.RecoveryHold }) {
			count++
		}
	}
	return count
}
