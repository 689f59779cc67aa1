package wal

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/retention"
)

// LogAhead is a log whose new entries get a time in the future, because an earlier entry has it.
type LogAhead struct {
	Name string
	Time time.Time
}

// LogsAhead returns the logs whose time is in the future, sorted by name. It covers the logs in this node's table: those
// that it writes, and those without a writer that it has read or applied retention to.
func (s *Service) LogsAhead() (ahead []LogAhead) {
	now := fragment.Micros(time.Now().UnixMicro())
	for _, l := range s.logs.all() {
		l.mu.Lock()
		if retention.TimeAhead(l.time, now) && !fsm.Internal(l.name) {
			ahead = append(ahead, LogAhead{l.name, time.UnixMicro(int64(l.time))})
		}
		l.mu.Unlock()
	}
	slices.SortFunc(ahead, func(a, b LogAhead) int { return cmp.Compare(a.Name, b.Name) })
	return ahead
}

// StoredAt returns the time of the writer's clock when it made the fragment that holds an LSN.
// It is 0 if that is unknown: the entry is in a pack, or its fragment is missing or damaged.
// Errors: those of Rows.
func (s *Service) StoredAt(ctx context.Context, id fragment.LogID, lsn fragment.LSN) (fragment.Micros, error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return 0, err
	}
	defer l.release()
	return s.reads.StoredAt(ctx, l.read, lsn)
}
