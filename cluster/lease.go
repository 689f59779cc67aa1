package cluster

import (
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// Lease is this node's permission to write a chain, judged by its own clocks. While it is
// held, the leader has normally not asked another node to seal the chain. Safety does not
// depend on that: the seal makes a late write harmless.
type Lease struct {
	holder *leaseHolder
	epoch  fragment.Epoch

	// The remaining fields are guarded by holder.mu.

	covered      bool    // the latest renewal, or the grant, included this chain
	sent         instant // when that renewal or grant was requested
	grantedAfter uint64  // renewals up to this number were sent before the grant returned
	decidedBy    uint64  // the renewal that last set covered
	notified     bool    // whether it was held when changed was last closed
	changed      chan struct{}
}

// Held reports whether this node may start a new write on the chain. That is so for one TTL
// after it sent the last renewal that the leader granted for the chain, by the monotonic or
// the wall clock, whichever has advanced further. On a single node without a network, the
// lease is held while the member leads and has not failed.
func (l *Lease) Held() bool {
	l.holder.mu.Lock()
	defer l.holder.mu.Unlock()
	return l.heldLocked()
}

func (l *Lease) heldLocked() bool {
	held := l.holder.heldLocked(l, l.holder.clock.now())
	// A caller that sees false then waits on Changed for true. So the false must be recorded,
	// or the next true would not count as a change.
	l.holder.notifyLocked(l, held)
	return held
}

// Changed returns a channel that is closed when the lease expires or is held again. It may
// also be closed without a change. Call it before Held, so that no change is missed.
func (l *Lease) Changed() <-chan struct{} {
	l.holder.mu.Lock()
	defer l.holder.mu.Unlock()
	l.heldLocked()
	return l.changed
}

// leaseHolder tracks this node's leases, and the other facts in the leader's renewal
// responses.
type leaseHolder struct {
	clock   clock
	ttl     time.Duration
	alone   func() bool // set on a node without a network; reports whether all leases are held
	metrics *leaseMetrics

	ownLogLimit logbudget.Limit

	mu     sync.Mutex
	leases map[fragment.Epoch]*Lease
	number uint64 // the number of the last renewal sent

	// These fields come from the response to the highest-numbered renewal answered so far.
	// They are zero before the first response.
	latest   uint64  // that renewal's number
	sent     instant // when it was sent
	received instant // when its response arrived
	skew     time.Duration
	nodes    map[string]time.Duration // age by identity
	takes    map[string]bool          // NodeAge.Takes by identity
	sick     []health.Sick            // immutable
	// renewing has the ages of the nodes that renew their leases. A new leader knows of no
	// node at first, so entries from earlier responses stay until they are too old.
	renewing map[string]time.Duration
	// logLimits has the last NodeAge.LogLimit of each identity, for the same reason also from earlier responses.
	logLimits map[string]logbudget.Limit

	// The latest renewal for which the local metadata has everything that was committed before
	// the renewal was sent.
	current     uint64 // its number; 0: none
	currentSent instant
}

func newLeaseHolder(c *Config, m *leaseMetrics) *leaseHolder {
	return &leaseHolder{
		clock: newClock(c.Wall), ttl: c.TTL, metrics: m, leases: make(map[fragment.Epoch]*Lease),
		ownLogLimit: logbudget.Own(), logLimits: make(map[string]logbudget.Limit),
	}
}

// Lease returns the lease of a chain. It is not held before Grant has returned
// the epoch.
func (m *Member) Lease(epoch fragment.Epoch) *Lease {
	m.leaseHolder.mu.Lock()
	defer m.leaseHolder.mu.Unlock()
	return m.leaseHolder.leaseLocked(epoch)
}

func (h *leaseHolder) leaseLocked(epoch fragment.Epoch) *Lease {
	l := h.leases[epoch]
	if l == nil {
		l = &Lease{holder: h, epoch: epoch, grantedAfter: h.number, changed: make(chan struct{})}
		h.leases[epoch] = l
	}
	return l
}

func (h *leaseHolder) heldLocked(l *Lease, now instant) bool {
	if h.alone != nil {
		return h.alone()
	}
	return l.covered && now.since(l.sent) < h.ttl
}

// granted records a new chain of this node. Its lease counts from asked, when the grant was
// proposed.
func (h *leaseHolder) granted(epoch fragment.Epoch, asked instant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.leaseLocked(epoch)
	l.grantedAfter = h.number
	if l.decidedBy == 0 { // no renewal has decided about the chain yet
		l.covered, l.sent = true, asked
	}
	h.publishLocked()
}

// send numbers a renewal that is about to be sent, and returns the time from which the renewed
// leases will count.
func (h *leaseHolder) send() (number uint64, at instant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.number++
	return h.number, h.clock.now()
}

// renewed records the response to a renewal. The lease of a chain that the response omits
// ends. A later renewal may restore it: a leader omits the chains that it is about to have
// sealed, but may be deposed before it commits that.
func (h *leaseHolder) renewed(number uint64, sent instant, r Renewed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	named := make(map[fragment.Epoch]bool, len(r.Epochs))
	for _, e := range r.Epochs {
		named[e] = true
		l := h.leaseLocked(e)
		if number > l.decidedBy {
			l.covered = true
			l.sent = sent
			l.decidedBy = number
		}
	}
	h.endLocked(number, named)
	if number > h.latest {
		h.renewing = stillRenewing(h.renewing, sent.since(h.sent), r.Nodes, h.ttl)
		h.latest = number
		h.sent = sent
		h.received = h.clock.now()
		h.skew = skewOf(sent, h.received, r.Clock)
		h.sick = r.Sick
		h.nodes = make(map[string]time.Duration, len(r.Nodes))
		h.takes = make(map[string]bool, len(r.Nodes))
		for _, n := range r.Nodes {
			h.nodes[n.Identity] = n.Age
			h.takes[n.Identity] = n.Takes
			h.logLimits[n.Identity] = n.LogLimit
		}
	}
	h.publishLocked()
}

// caughtUp notes that this node has applied what the leader had when it answered a renewal.
func (h *leaseHolder) caughtUp(number uint64, sent instant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if number > h.current {
		h.current, h.currentSent = number, sent
	}
}

// refused records that the leader refused a renewal, which ends all leases.
func (h *leaseHolder) refused(number uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endLocked(number, nil)
	h.publishLocked()
}

// endLocked ends the leases that the response to a renewal omits. It skips those that were
// granted after the renewal was sent, or decided by a later one.
func (h *leaseHolder) endLocked(number uint64, named map[fragment.Epoch]bool) {
	for e, l := range h.leases {
		if !named[e] && number > l.grantedAfter && number > l.decidedBy {
			l.covered, l.decidedBy = false, number
		}
	}
}

// publish closes the Changed channel of each lease that has expired or is held again.
func (h *leaseHolder) publish() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.publishLocked()
}

func (h *leaseHolder) publishLocked() {
	now, held := h.clock.now(), 0
	for _, l := range h.leases {
		isHeld := h.heldLocked(l, now)
		if isHeld {
			held++
		}
		h.notifyLocked(l, isHeld)
	}
	h.metrics.held.Set(float64(held))
}

func (h *leaseHolder) notifyLocked(l *Lease, held bool) {
	if held == l.notified {
		return
	}
	l.notified = held
	if !held {
		h.metrics.lapses.Inc()
		if h.alone == nil && h.clock.now().since(l.sent) >= h.ttl {
			h.metrics.timeouts.Inc()
		}
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// untilExpiry returns the time until the next lease expires if no renewal succeeds.
func (h *leaseHolder) untilExpiry() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, next := h.clock.now(), h.ttl
	for _, l := range h.leases {
		if l.notified && l.covered {
			next = min(next, h.ttl-now.since(l.sent))
		}
	}
	return max(next, 0)
}

// prune forgets the expired leases of sealed chains. It calls sealed without holding the lock.
func (h *leaseHolder) prune(sealed func(fragment.Epoch) bool) {
	h.mu.Lock()
	var expired []fragment.Epoch
	for e, l := range h.leases {
		if !l.notified {
			expired = append(expired, e)
		}
	}
	h.mu.Unlock()
	for _, e := range expired {
		if sealed(e) {
			h.mu.Lock()
			delete(h.leases, e)
			h.mu.Unlock()
		}
	}
}
