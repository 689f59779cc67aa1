package chains

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// EvictedLog is what a node keeps of an attached log that it has evicted from its table. The chain's Writer and the
// metadata have the rest.
type EvictedLog struct {
	Producers logbudget.IdleProducers
	Term      uint64          // in the attach record
	Renewed   fragment.Micros // the last use that counts for its time to live; 0: none in this attachment
	Importing bool            // the attach record says so
	Idle      bool            // see logbudget.IdlePolicy.Idle

	round uint32 // Evicted.round at the eviction
}

// idleRounds is how often in logbudget.IdlePolicy.Idle the evicted logs are checked for their age.
const idleRounds = 24

// Evicted holds the evicted logs of a chain. It is safe for concurrent use, and the zero value is empty.
type Evicted struct {
	mu      sync.Mutex
	logs    map[fragment.LogID]EvictedLog
	idle    int
	round   uint32
	roundAt time.Time // when the round began
	seen    fsm.Mark  // by applyChanges
}

// Put adds a log.
func (e *Evicted) Put(id fragment.LogID, l EvictedLog) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.logs == nil {
		e.logs = make(map[fragment.LogID]EvictedLog)
	}
	l.round = e.round
	e.logs[id] = l
	if l.Idle {
		e.idle++
	}
}

// Take removes a log, and returns it.
func (e *Evicted) Take(id fragment.LogID) (EvictedLog, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.takeLocked(id)
}

func (e *Evicted) takeLocked(id fragment.LogID) (EvictedLog, bool) {
	l, ok := e.logs[id]
	delete(e.logs, id)
	if l.Idle {
		e.idle--
	}
	return l, ok
}

// Len returns the number of logs.
func (e *Evicted) Len() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.logs)
}

// countIdle returns the number of idle logs. It looks at the logs once in a round.
func (e *Evicted) countIdle() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.roundAt) < logbudget.IdleLimits.Idle/idleRounds {
		return e.idle
	}
	e.round++
	e.roundAt = time.Now()
	for id, l := range e.logs {
		if !l.Idle && e.round-l.round > idleRounds {
			l.Idle = true
			e.logs[id] = l
			e.idle++
		}
	}
	return e.idle
}

// applyChanges removes the logs that were deleted without a call at this node, such as the partitions of a topic. For a
// journal chain, it returns the logs that no longer ask for journals.
func (e *Evicted) applyChanges(m *fsm.State, journaled bool) (misplaced []fragment.LogID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	apply := func(id fragment.LogID, l *fsm.Log) {
		switch _, evicted := e.logs[id]; {
		case !evicted:
		case l == nil:
			e.takeLocked(id)
		case journaled && !l.Journaled():
			misplaced = append(misplaced, id)
		}
	}
	changed, all, next := fsm.ChangedLogs(m, e.seen)
	e.seen = next
	if all || len(e.logs) == 0 {
		for id := range e.logs {
			l, _ := m.Log(id)
			apply(id, l)
		}
		return misplaced
	}
	for id, l := range changed {
		apply(id, l)
	}
	return misplaced
}

// Attached returns how many logs are attached to the chain, with the evicted ones.
func (c *Chain) Attached() int { return int(max(c.Logs.Load(), 0)) + c.Evicted.Len() }

// Published reports whether the Writer's states, and the readers, have everything up to fragment n.
func (c *Chain) Published(n uint64) bool { return c.published.Load() >= n }

// CheckIdle has each chain check whether it should be replaced because of its idle logs.
func (s *Set) CheckIdle() {
	for _, c := range s.Live() {
		c.wakeCuts()
	}
}

// replaceIfMostlyIdle ends a chain that has more idle logs than others. Only the others attach to the next one, so
// its indexes and its seal do no work for the idle logs.
func (s *Set) replaceIfMostlyIdle(c *Chain) {
	idle := c.Evicted.countIdle()
	if idle < max(logbudget.IdleLimits.PerChain, c.Attached()-idle) || !c.Alive() {
		return
	}
	// A node that takes no logs could not attach the others again.
	if s.meta.MayAttach() != nil {
		return
	}
	s.cfg.Logger.Info("replace a chain to leave its idle logs behind", "chain", c.Epoch, "logs", idle)
	s.Retire(c)
}

// WithEvicted returns the chains that have evicted logs, also those that are being sealed.
func (s *Set) WithEvicted() []*Chain {
	s.mu.RLock()
	all := slices.Collect(maps.Values(s.chains))
	s.mu.RUnlock()
	return slices.DeleteFunc(all, func(c *Chain) bool { return c.Evicted.Len() == 0 })
}

// ReleaseEvicted ends the chains that have evicted logs, and waits for their seals. That releases all their logs in one step.
func (s *Set) ReleaseEvicted(ctx context.Context) error {
	ending := s.WithEvicted()
	for _, c := range ending {
		s.Retire(c)
	}
	for _, c := range ending {
		if err := s.AwaitEnd(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
