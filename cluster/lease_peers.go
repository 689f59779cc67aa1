package cluster

import (
	"maps"
	"time"

	"github.com/wpd-io/wpd/fsm"
)

// ClockSkewMax is how far a node's wall clock may differ from the leader's. Beyond that the
// node must take no logs and trim nothing by age, because it would stamp or expire entries by
// a wrong time.
const ClockSkewMax = time.Second

// ClockSkew returns how far this node's wall clock is ahead of the leader's (negative if it is
// behind), and whether that is within ClockSkewMax. The result is the smallest skew that the
// renewal's round trip allows. A later jump of this node's clock is included at once.
func (m *Member) ClockSkew() (skew time.Duration, ok bool) {
	h := m.leaseHolder
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.skewLocked()
}

func (h *leaseHolder) skewLocked() (time.Duration, bool) {
	if h.latest == 0 {
		return 0, true
	}
	skew := h.skew + h.clock.now().drift(h.received)
	return skew, skew.Abs() <= ClockSkewMax
}

// skewOf returns the smallest skew of the local wall clock against a remote one that read
// remote at some point between sent and received.
func skewOf(sent, received instant, remote time.Time) time.Duration {
	most := received.wall.Sub(remote) // if the response took no time
	least := most - (received.mono - sent.mono)
	switch {
	case least > 0:
		return least
	case most < 0:
		return most
	}
	return 0
}

// Ages returns an upper bound on the time since the leader answered a node's last renewal. It
// adds the time since this node sent its own last renewal to the age in the response. View has
// everything that was committed that long ago, regardless of any lease. ok is false if the
// leader did not report the node, as for a dead node after a change of leader.
func (m *Member) Ages(identity string) (age time.Duration, ok bool) {
	if m.config.ReadOnly {
		return time.Since(m.Following().Confirmed), identity == m.me.Identity
	}
	h := m.leaseHolder
	if h.alone != nil {
		return 0, identity == m.me.Identity && h.alone()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	age, ok = h.nodes[identity]
	if !ok || h.current == 0 {
		return 0, false
	}
	now := h.clock.now()
	return max(age+now.since(h.sent), now.since(h.currentSent)), true
}

// Renews reports whether a node was renewing its lease when the leader last answered this one,
// and has an open chain. A crashed node loses its chains sooner than its renewals are missed.
func (m *Member) Renews(identity string) bool {
	h := m.leaseHolder
	h.mu.Lock()
	_, renews := h.renewing[identity]
	h.mu.Unlock()
	open := false
	m.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			open = open || c.Node == identity && c.State == fsm.ChainOpen
		}
	})
	return renews && open
}

// TakesLogs reports whether the leader last said that it may place logs on a node. It is for package node.
func TakesLogs(m *Member, identity string) bool {
	m.leaseHolder.mu.Lock()
	defer m.leaseHolder.mu.Unlock()
	return m.leaseHolder.takes[identity]
}

// stillRenewing returns the new value of leaseHolder.renewing after a response. passed is the
// time since the previous one.
func stillRenewing(before map[string]time.Duration, passed time.Duration, reported []NodeAge, ttl time.Duration) map[string]time.Duration {
	ages := make(map[string]time.Duration, len(reported))
	for identity, age := range before {
		ages[identity] = age + passed
	}
	for _, n := range reported {
		ages[n.Identity] = n.Age
	}
	maps.DeleteFunc(ages, func(_ string, age time.Duration) bool { return age >= ttl*2/3 })
	return ages
}
