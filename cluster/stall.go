package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// stall tells for how long something that comes one at a time has been under
// way.
type stall struct{ since atomic.Pointer[time.Time] }

// begin notes that it begins; the function that it returns, that it is over.
func (s *stall) begin() func() {
	now := time.Now()
	s.since.Store(&now)
	return func() { s.since.Store(nil) }
}

// lasts returns 0 if nothing is under way.
func (s *stall) lasts() time.Duration {
	if t := s.since.Load(); t != nil {
		return time.Since(*t)
	}
	return 0
}

// watchedMachine notes how long the state takes for commands.
type watchedMachine struct {
	*machine
	busy *stall
}

var _ raft.BatchingFSM = watchedMachine{}

// Apply implements raft.FSM.
func (w watchedMachine) Apply(l *raft.Log) any { return w.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM.
func (w watchedMachine) ApplyBatch(logs []*raft.Log) []any {
	defer w.busy.begin()()
	return w.machine.ApplyBatch(logs)
}
