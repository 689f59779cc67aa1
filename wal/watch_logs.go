package wal

import (
	"slices"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

// The pauses of watchLogs.
const (
	watchLogsPause    = 20 * time.Millisecond
	watchLogsEveryMax = time.Minute
)

// watchLogs takes in what the metadata say of the logs that are attached here,
// and gives back the chains that are not used.
func (s *Service) watchLogs() {
	tick := time.NewTicker(min(watchLogsEveryMax, max(s.cfg.ChainIdle/8, watchLogsPause)))
	defer tick.Stop()
	s.meta.Watch(tick.C, watchLogsPause, metadata.WatchShare, func() {
		for _, l := range s.attachedLogs() {
			s.lookAtLog(l)
		}
		s.chains.RetireUnused()
	})
}

// attachedLogs are those that are attached to a chain of ours that takes
// batches.
func (s *Service) attachedLogs() []*log {
	return slices.DeleteFunc(s.allLogs(), func(l *log) bool {
		c := l.home()
		return c == nil || !c.Alive()
	})
}

// lookAtLog takes in what the metadata say of a log that is attached here.
func (s *Service) lookAtLog(l *log) {
	var m *fsm.Log
	s.meta.View(func(st *fsm.State) { m, _ = st.Log(l.id) })
	if s.heed(l, m); m == nil {
		return
	}
	s.noteFallback(l)
	switch c := l.home(); {
	case c == nil || !c.Alive():
	case c.Slot() != s.chains.SlotFor(m):
		s.rehouse(l)
	case c.Log != 0 && c.IdleFor(l.latest()) >= s.cfg.ChainIdle:
		s.rest(l, c)
	}
}

// heed takes in what the metadata say of a log; nil: it is gone.
func (s *Service) heed(l *log, m *fsm.Log) {
	if m == nil {
		s.forget(l)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configureLocked(m)
}
