package retention

import (
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// Paused reports whether a recovery has paused a log's retention.
func Paused(l *fsm.Log) bool {
	return slices.ContainsFunc(l.Holds, func(h fsm.Hold) bool { return h.Name == api.RecoveryHold })
}

// PausedLogs counts the logs whose retention a recovery or a restore has paused.
func PausedLogs(s *fsm.State) (count uint64) {
	for l := range s.Logs("") {
		if Paused(l) {
			count++
		}
	}
	return count
}
