package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/fsm"
)

// logsPerEntry allows one entry of the Raft log between two snapshots for every so many logs. A snapshot has all logs,
// so the snapshots then cost in proportion to the commands, and a replay takes less time than the restore before it.
const logsPerEntry = 32

// pacedMachine adapts Raft's threshold for the next snapshot to the size of the last one.
type pacedMachine struct {
	watchedMachine
	g      *raftBackend
	raised bool // the threshold is above the configured one
}

var (
	_ raft.BatchingFSM        = (*pacedMachine)(nil)
	_ raft.ConfigurationStore = (*pacedMachine)(nil)
)

// Snapshot implements raft.FSM.
func (p *pacedMachine) Snapshot() (raft.FSMSnapshot, error) {
	if p.g.started() {
		if err := p.setThreshold(); err != nil {
			return nil, err
		}
	}
	return p.watchedMachine.Snapshot()
}

func (p *pacedMachine) setThreshold() error {
	var entries uint64
	p.view(func(s *fsm.State) { entries = uint64(s.LogCount() / logsPerEntry) })
	least := p.g.raftConfig()
	raise := entries > least.SnapshotThreshold
	if !raise && !p.raised {
		return nil
	}
	p.raised = raise
	c := p.g.raft.ReloadableConfig()
	c.SnapshotThreshold = max(least.SnapshotThreshold, entries)
	c.TrailingLogs = max(least.TrailingLogs, entries) // a follower catches up by entries where that is cheaper
	return p.g.raft.ReloadConfig(c)
}
