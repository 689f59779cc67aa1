package retention

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// Paused reports whether a recovery has paused a log's retention.
func Paused(l *fsm.Log) bool {
	return slices.ContainsFunc(l.Holds, func(h api.Hold) bool { return h.Name == api.RecoveryHold })
}

// PausedLogs counts the logs whose retention a recovery or a restore has paused. It looks at every log.
func PausedLogs(s *fsm.State) (count uint64) {
	for l := range s.Logs("") {
		if Paused(l) {
			count++
		}
	}
	return count
}

// topicPauses remembers during one pass which stored settings pause retention, because each partition repeats them.
type topicPauses map[string]bool

// has reports whether the setting topics.PausedUntil keeps retention from a log now.
func (p topicPauses) has(l *fsm.Log) bool {
	stored := l.Config.Topic.Settings
	paused, known := p[stored]
	if !known {
		paused = time.Now().Before(topics.StoredPauseEnd(stored))
		p[stored] = paused
	}
	return paused
}
