package wal

import (
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/metadata"
)

// The pauses of watchLogs.
const (
	watchLogsPause    = 20 * time.Millisecond
	watchLogsEveryMax = time.Minute
	// watchLogsPauseEach is the pause between two looks at all attached logs, for each of them.
	watchLogsPauseEach = 100 * time.Microsecond
)

// watchLogs applies metadata changes to the logs that are attached here, frees what is left of deleted logs, and retires
// unused chains.
//
// A log whose record has changed is looked at in any case. Other changes may concern all logs, for example that of a
// node which holds journals. The more logs there are, the longer they wait for that, so that steady changes cost little.
func (s *Service) watchLogs() {
	every := min(watchLogsEveryMax, max(s.cfg.ChainIdle/8, watchLogsPause))
	wake := time.NewTimer(every)
	defer wake.Stop()
	var mark fsm.Mark
	var nextScan time.Time
	var freed uint64 // how many logs had been deleted at the last complete freeDeleted
	s.meta.Watch(wake.C, watchLogsPause, metadata.WatchShare, func() {
		changed, complete, next := s.logs.attachedChanged(mark)
		mark = next
		if wait := time.Until(nextScan); wait > 0 && complete {
			for _, l := range changed {
				s.lookAtLog(l)
			}
			wake.Reset(wait)
			return
		}
		attached := s.logs.attached()
		for _, l := range attached {
			s.lookAtLog(l)
		}
		var deleted uint64
		s.meta.View(func(m *fsm.State) { deleted = uint64(m.HighestLog()) - uint64(m.LogCount()) })
		if deleted != freed && s.freeDeleted() {
			freed = deleted
		}
		s.chains.RetireUnused()
		nextScan = time.Now().Add(min(time.Duration(len(attached))*watchLogsPauseEach, every))
		wake.Reset(every)
	})
}

// freeDeleted drops deleted logs from everything that remembers logs, also those that were only read here. It reports
// false if it had to leave one for the next call.
func (s *Service) freeDeleted() (complete bool) {
	complete = true
	for _, l := range s.logs.all() {
		if _, gone := s.meta.Log(l.id); gone == nil {
			continue
		}
		if !l.gate.tryLock() { // an attach in progress would put the forgotten log on a chain
			complete = false
			continue
		}
		s.logs.forget(l)
		l.gate.unlock()
	}
	s.reads.FreeDropped()
	s.topics.freeDeleted()
	return complete
}

// lookAtLog applies the current metadata to a log that is attached here, and starts any upkeep that it needs.
func (s *Service) lookAtLog(l *log) {
	var m *fsm.Log
	s.meta.View(func(st *fsm.State) { m, _ = st.Log(l.id) })
	s.logs.applyMetadata(l, m)
	if m == nil {
		return
	}
	s.noteFallback(l)
	switch c := l.currentChain(); {
	case c == nil || !c.Alive():
	case c.Slot() != s.chains.SlotFor(m), l.awaitsPromotion():
		s.relocate(l)
	case c.Log != 0 && c.IdleFor(l.latest()) >= s.cfg.ChainIdle:
		s.releaseIdleChain(l, c)
	case m.Config.ProducerExpiry != 0 && l.hasExpiredProducers():
		s.upkeep(l, "delete the expired producers of a log", s.expireProducers)
	}
}
