package cluster

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/internal/notify"
)

// leadership signals that Raft's leader or this member's role may have changed.
type leadership struct {
	mu      sync.Mutex
	changed notify.Signal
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

// watchLeadership turns Raft's observations into signals until the member closes or fails.
// Raft drops observations if the channel is full. No change is missed, because the queued ones
// still cause a signal afterwards.
func (m *Member) watchLeadership() {
	if m.raft == nil { // its leadership ends only with the member
		m.notifyLeadership()
		select {
		case <-m.failed:
		case <-m.closing:
		}
		m.notifyLeadership()
		return
	}
	seen := make(chan raft.Observation, 16)
	observer := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	m.raft.RegisterObserver(observer)
	defer m.raft.DeregisterObserver(observer)
	for over := false; !over; {
		m.notifyLeadership()
		select {
		case <-seen:
		case <-m.failed:
			over = true
		case <-m.closing:
			over = true
		}
	}
	m.notifyLeadership()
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
	if m.raft == nil {
		return m.statelessNode(), changed
	}
	_, id := m.raft.LeaderWithID()
	return string(id), changed
}

// started reports whether Raft is running. Calls from other nodes can arrive earlier.
func (m *Member) started() bool {
	select {
	case <-m.ready:
		return true
	default:
		return false
	}
}

// leads reports whether Raft considers this member the leader. It may be deposed already; only
// a confirmation proves that it is not.
func (m *Member) leads() bool {
	if m.config.inBucket() {
		return m.started() && m.owner != nil
	}
	return m.started() && m.raft.State() == raft.Leader
}
