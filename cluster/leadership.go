package cluster

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/base/waits"
)

// leadership signals that Raft's leader or this member's role may have changed.
type leadership struct {
	mu      sync.Mutex
	changed waits.Signal
}

func (l *leadership) wait() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed.Wait()
}

func (l *leadership) fire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed.Fire()
}

// watchLeadership turns Raft's observations into calls of changed until the member closes or
// fails. Raft drops observations if the channel is full. No change is missed, because the queued
// ones still cause a call afterwards.
func (g *raftBackend) watchLeadership(changed func()) {
	seen := make(chan raft.Observation, 16)
	observer := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	g.raft.RegisterObserver(observer)
	defer g.raft.DeregisterObserver(observer)
	for over := false; !over; {
		changed()
		select {
		case <-seen:
		case <-g.failed:
			over = true
		case <-g.closing:
			over = true
		}
	}
	changed()
}

// notifyLeadership updates the metric and wakes all that wait for a change of leadership.
func (m *Member) notifyLeadership() {
	leads := 0.0
	if m.leads() {
		leads = 1
	}
	m.metrics.leads.Set(leads)
	m.leadership.fire()
	m.leaseHolder.publish()
}

// leader returns the identity of the leader that this member knows of, or "", and a channel
// that is closed when that may have changed.
func (m *Member) leader() (identity string, changed <-chan struct{}) {
	changed = m.leadership.wait()
	if !m.started() {
		return "", changed
	}
	return m.backend.leader(), changed
}

func (m *Member) leads() bool { return m.backend.leads() }
