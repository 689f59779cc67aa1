package wal

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/retention"
)

// evictUnused keeps the table near logbudget.IdlePolicy.Resident, as far as its logs are unused. It sleeps while the table is small.
func evictUnused(s *Service) {
	for {
		select {
		case <-s.logs.grown:
		case <-s.tasks.Context().Done():
			return
		}
		for s.logs.isLarge() {
			if retry.Sleep(s.tasks.Context(), logbudget.IdleLimits.Sweep) != nil {
				return
			}
			if s.logs.sweep() {
				s.reads.FreeDropped()
				s.chains.CheckIdle()
			}
		}
	}
}

// sweep evicts logs that were not used since the last sweep, and reports whether it found any.
func (t *logTable) sweep() (evicted bool) {
	for _, l := range t.all() {
		if !l.used.Swap(false) && t.evict(l) {
			evicted = true
		}
	}
	return evicted
}

func (t *logTable) isLarge() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID) > logbudget.IdleLimits.Resident
}

// evict drops a log from a large table, unless something uses it. An attached log stays attached: see resume.
func (t *logTable) evict(l *log) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.byID) <= logbudget.IdleLimits.Resident || t.byID[l.id] != l || l.read.Held() || !l.gate.tryLock() {
		return false
	}
	m, err := t.meta.Log(l.id)
	if err != nil || !l.leaveMemory(m) { // watchLogs frees a deleted log
		l.gate.unlock()
		return false
	}
	delete(t.byID, l.id)
	l.gate.close()
	return true
}

// leaveMemory hands what only l knows to its chain, and makes l unusable. It reports false if the log must stay. The caller
// holds the gate.
func (l *log) leaveMemory(m *fsm.Log) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.loaded && len(l.read.Txns().AllOpen()) > 0 { // coordinators look for those in the table
		return false
	}
	if c := l.chain; c != nil {
		// With a time in the future, only l knows when the log was last used.
		ahead := retention.TimeAhead(l.time, fragment.Micros(time.Now().UnixMicro()))
		if c.Log != 0 || !c.Alive() || !c.Published(l.last) || l.ttl.expired || ahead {
			return false
		}
		stored, _ := c.Writer.State(l.id)
		last, _ := m.Last()
		hasFirstEntry := last.First == l.forkAt && l.assigned > last.First
		evicted := chains.EvictedLog{
			Producers: l.producers.Unstored(stored), Term: l.recorded, Importing: l.imports.recorded,
			Idle: last.Previous == 0 || hasFirstEntry,
		}
		if l.ttl.usedIn == l.attachment {
			evicted.Renewed = l.ttl.used
		}
		c.Evicted.Put(l.id, evicted)
		c.Logs.Add(-1)
	}
	l.chain = nil
	l.loaded = false
	l.read.SetEvicted()
	return true
}

// resume continues the attachment of a log that was evicted, and reports whether it was. l is new, and the table is locked, so
// logTable.sealed sees the log if the chain ends meanwhile.
func (l *log) resume(m *fsm.Log, own *chains.Set, anonymousMax int) bool {
	last, _ := m.Last()
	c := own.Get(last.Epoch)
	if c == nil {
		return false
	}
	evicted, ok := c.Evicted.Take(l.id)
	if !ok {
		return false
	}
	state, _ := c.Writer.State(l.id)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loadLocked(m, state.Clone(), anonymousMax)
	l.producers.Resume(evicted.Producers)
	l.recorded = evicted.Term
	l.imports.recorded = evicted.Importing
	l.chain = c
	l.attachment = state.Attachment
	if evicted.Renewed != 0 {
		l.ttl = ttlState{used: evicted.Renewed, usedIn: state.Attachment}
	}
	l.read.SetChain(c)
	c.Logs.Add(1)
	return true
}

// reload resumes an evicted log, so that it gets its upkeep. A log that is gone needs none.
func (t *logTable) reload(id fragment.LogID) {
	if l, err := t.acquireHere(id); err == nil {
		l.release()
	}
}

// writesAny reports whether a log is attached to this node, evicted or not.
func (t *logTable) writesAny() bool {
	t.mu.RLock() // no log is evicted or resumed meanwhile
	defer t.mu.RUnlock()
	for _, l := range t.byID {
		if c := l.currentChain(); c != nil && c.Alive() {
			return true
		}
	}
	return len(t.chains.WithEvicted()) > 0
}

// ReleaseEvicted is for package node. It releases the logs that s writes and that Owned does not yield, because they have not
// been used lately. Other logs may be released with them.
func ReleaseEvicted(ctx context.Context, s *Service) error { return s.chains.ReleaseEvicted(ctx) }
