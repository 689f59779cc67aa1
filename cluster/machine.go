package cluster

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
)

// machine adapts fsm.State to raft.FSM. Raft calls ApplyBatch, Snapshot, Restore and
// StoreConfiguration from one goroutine.
type machine struct {
	fail    func(error) // stops the member; the first call counts
	metrics *metrics
	applied watermark // everything up to this raft index has been applied

	mu     sync.RWMutex
	state  *fsm.State // guarded by mu
	urgent uint64     // see Member.LastUrgent; guarded by mu
	// results is a ring of the latest responses, by Raft index. A follower looks up the
	// results of its forwarded proposals here. It is empty on a node without a network.
	// Guarded by mu.
	results []keptResult
	// broken is set once a committed command cannot be applied, or a snapshot cannot be
	// restored. Nothing is applied after that. Guarded by mu; never unset.
	broken error
}

var (
	_ raft.BatchingFSM        = (*machine)(nil)
	_ raft.ConfigurationStore = (*machine)(nil)
)

func newMachine(fail func(error), m *metrics) *machine {
	return &machine{fail: fail, metrics: m, state: fsm.New()}
}

// response is what raft hands back to the proposer.
type response struct {
	result fsm.Result
	err    error // the member has failed
}

// resultsKept is the size of machine.results, about 350 KiB. Far fewer commands are applied
// between the leader's response to a proposal and the proposer's lookup.
const resultsKept = 4096

// keptResult is the response to the command at a raft index.
type keptResult struct {
	index uint64
	response
}

// keepResults makes the machine keep results from now on.
func (m *machine) keepResults() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.results = make([]keptResult, resultsKept)
}

// resultAt returns the response to the command at an index. It reports false if the ring has
// overwritten it, or if a snapshot skipped the command.
func (m *machine) resultAt(index uint64) (response, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if len(m.results) == 0 {
		return response{}, false
	}
	k := m.results[index%uint64(len(m.results))]
	return k.response, k.index == index
}

// view calls f with the state, which f must not keep.
func (m *machine) view(f func(*fsm.State)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.state)
}

// copyState returns the state as it is now, for use without the lock.
func (m *machine) copyState() *fsm.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Freeze().Copy()
}

// Apply implements raft.FSM.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. Once a command cannot be applied, it applies no
// further one.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	m.mu.Lock()
	for i, l := range logs {
		r := m.applyLocked(l)
		if l.Type == raft.LogCommand && len(m.results) > 0 {
			m.results[l.Index%uint64(len(m.results))] = keptResult{index: l.Index, response: r}
		}
		out[i] = r
	}
	m.mu.Unlock()
	if n := len(logs); n > 0 {
		m.applied.raise(logs[n-1].Index)
	}
	return out
}

func (m *machine) applyLocked(l *raft.Log) response {
	if m.broken != nil {
		return response{err: m.broken}
	}
	if l.Type != raft.LogCommand {
		return response{}
	}
	c, err := openEnvelope(l.Index, l.Data)
	if err != nil {
		return response{err: m.breakLocked(err)}
	}
	urgent := checkpoint.Urgent(m.state, c)
	r, err := m.state.Apply(l.Index, c)
	if err != nil {
		return response{err: m.breakLocked(err)}
	}
	if urgent && r.Err == nil {
		m.urgent = l.Index
	}
	m.metrics.committed(c)
	return response{result: r}
}

func (m *machine) breakLocked(err error) error {
	m.broken = fmt.Errorf("apply: %w", err)
	m.fail(m.broken)
	return m.broken
}

// StoreConfiguration implements raft.ConfigurationStore, only so that configuration entries
// raise the applied watermark too.
func (m *machine) StoreConfiguration(index uint64, _ raft.Configuration) { m.applied.raise(index) }

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil {
		// The entry that cannot be applied must stay in the Raft log. A snapshot would claim
		// to contain it, and a restart would skip it.
		return nil, m.broken
	}
	return &snapshot{frozen: m.state.Freeze(), metrics: m.metrics}, nil
}

// Restore implements raft.FSM. An unreadable snapshot stops the member. Raft would fall back
// to an older one, but the log entries after that may already be deleted.
func (m *machine) Restore(r io.ReadCloser) error {
	// The old metadata serve until the new ones are complete, so both are in memory at once.
	state, err := fsm.Restore(r, m.copyState())
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.broken = fmt.Errorf("restore: %w", err)
		m.fail(m.broken)
		return m.broken
	}
	m.state = state
	m.urgent = state.Collection().Changed // a snapshot does not tell which changes were urgent
	m.applied.raise(state.AppliedIndex())
	return nil
}

// replace sets metadata that were read from the bucket.
func (m *machine) replace(state *fsm.State) {
	m.mu.Lock()
	m.state = state
	index := state.AppliedIndex()
	m.mu.Unlock()
	m.applied.raise(index)
}

// snapshot implements raft.FSMSnapshot.
type snapshot struct {
	frozen  *fsm.Frozen
	metrics *metrics
}

// Persist implements raft.FSMSnapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	n, err := persist(s.frozen, sink)
	if err == nil {
		s.metrics.snapshotBytes.Set(float64(n))
	}
	return err
}

// persist writes a snapshot to the sink, and returns its size.
func persist(f *fsm.Frozen, sink raft.SnapshotSink) (bytes int64, err error) {
	if bytes, err = f.WriteTo(sink); err != nil {
		_ = sink.Cancel() // the write's error is the one to report
		return bytes, err
	}
	return bytes, sink.Close()
}

// Release implements raft.FSMSnapshot.
func (*snapshot) Release() {}

// lastUrgent returns the index of the last command that has protected data.
func (m *machine) lastUrgent() uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.urgent
}
