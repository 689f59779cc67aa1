package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/waits"
)

// leaseTable is the leader's record of lease renewals, per node and per chain. It lives in
// memory only and is reset in each term. A lease that is not in the table counts from the
// moment the term's barrier passed.
//
// All times are readings of this machine's monotonic clock. The clocks of other nodes
// decide nothing.
type leaseTable struct {
	clock clock
	ttl   time.Duration
	// inherit returns the verdicts with which a term begins. It may be nil.
	inherit func() []health.Sick

	mu         sync.Mutex
	term       uint64
	since      time.Duration // renewals before this went to another leader, or are unknown
	checked    time.Duration // the last expiry check
	nodes      map[string]*nodeStatus
	chains     map[fragment.Epoch]*chainStatus
	renewed    waits.Signal // fires at each renewal
	placements placements
	verdicts   health.Table

	wake chan struct{} // holds one when the next expiry check must not wait for its tick
}

// nodeStatus is what the leader knows of a node from its renewals.
type nodeStatus struct {
	boot     uint64
	answered time.Duration // its last renewal
	applied  uint64
	report   Report
	skewed   bool // its clock is too far from the leader's, as reported or as observed
	load     load

	crashed bool // a majority found the ports of this boot closed, and it has not renewed since
	missed  int  // consecutive pings from the leader that it did not answer
	cutOff  bool // a majority cannot reach its gRPC port
}

// renewed reports whether the node has renewed in this term. If not, its status exists only
// because a probe found it crashed.
func (n *nodeStatus) renewed() bool { return n.answered > 0 || !n.crashed }

// chainStatus is what the leader knows of a chain that is not sealed.
type chainStatus struct {
	seen        time.Duration // when the leader first saw the chain; it was granted no later
	durable     uint64        // the highest durable fragment reported
	ending      bool          // the leader has decided to seal it and refuses renewals
	sealer      string        // the node that was asked to seal it
	sealerSince time.Duration // when the leader first saw that sealer
	replacement string        // a node that reaches the chain's journals, if that sealer does not
}

// sealerTimeout is how long a node may take to seal a chain before the leader asks another
// node too.
const sealerTimeout = 10 * time.Second

func newLeaseTable(c clock, ttl time.Duration) *leaseTable {
	return &leaseTable{clock: c, ttl: ttl, wake: make(chan struct{}, 1)}
}

// checkNow makes leaseExpiryLoop act on a change of the table at once.
func (t *leaseTable) checkNow() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// enterLocked resets the table for a new term in which this member is the confirmed
// leader. It returns false if a later term has begun.
func (t *leaseTable) enterLocked(term uint64) bool {
	if term <= t.term {
		return term == t.term
	}
	now := t.clock.now().mono
	t.term, t.since, t.checked = term, now, now
	t.nodes = make(map[string]*nodeStatus)
	t.chains = make(map[fragment.Epoch]*chainStatus)
	t.placements = placements{}
	if t.inherit != nil {
		t.verdicts = health.Inherit(t.inherit())
	}
	return true
}

// inTerm enters the term and calls f with the table locked. It returns a *NotLeaderError
// if a later term has begun.
func (t *leaseTable) inTerm(term uint64, f func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.enterLocked(term) {
		return &NotLeaderError{}
	}
	return f()
}

// asLeader confirms that this member leads, and calls f with the table locked. It returns the
// error of confirmHere or of f.
func (m *Member) asLeader(ctx context.Context, f func(*leaseTable) error) error {
	term, err := m.confirmHere(ctx)
	if err != nil {
		return err
	}
	return m.leaseTable.inTerm(term, func() error { return f(m.leaseTable) })
}

func (t *leaseTable) chainLocked(c *fsm.Chain, now time.Duration) *chainStatus {
	w := t.chains[c.Epoch]
	if w == nil {
		w = &chainStatus{seen: now, sealerSince: now, sealer: c.Sealer}
		t.chains[c.Epoch] = w
	}
	return w
}

// recordRenewal records a renewal that the leader is answering.
func (n *nodeStatus) recordRenewal(r Renewal, now instant) {
	n.load.update(r.Report, now.mono-n.answered)
	n.answered, n.applied, n.report, n.crashed = now.mono, r.Applied, r.Report, false
	// The leader can see that a node's clock is ahead. A clock that is behind looks like
	// network delay, so only the node itself can detect that.
	n.skewed = r.Report.ClockSkew != 0 || r.Clock.Sub(now.wall) > ClockSkewMax
}

// aliveLocked reports whether the node's lease is certainly unexpired, and it has not crashed.
func (t *leaseTable) aliveLocked(identity string, now time.Duration) bool {
	n := t.nodes[identity]
	return n != nil && !n.crashed && now-n.answered < t.ttl
}

// wellLocked reports whether a node is alive and not sick.
func (t *leaseTable) wellLocked(identity string, now time.Duration) bool {
	return t.aliveLocked(identity, now) && t.verdicts.Cause(identity, t.nodes[identity].boot) == 0
}

// crashed reports whether a probe found that a node has crashed, and it has not renewed since.
func (t *leaseTable) crashed(identity string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[identity]
	return n != nil && n.crashed
}

// crashedLocked is crashed for one boot of a node.
func (t *leaseTable) crashedLocked(identity string, boot uint64) bool {
	n := t.nodes[identity]
	return n != nil && n.crashed && n.boot == boot
}

// sealOrder is a BeginSeal command that the leader must propose.
type sealOrder struct {
	epoch   fragment.Epoch
	node    string // the chain's writer
	hint    uint64
	sealer  string
	expired bool          // false: only the sealer changes
	crashed bool          // the lease ends early, because the writer has crashed
	sick    health.Cause  // if not 0, the lease ends early for this cause
	silent  time.Duration // time since the lease's start
}

// dueSealsLocked decides which chains must be sealed, and by which node. From here on the
// leader refuses to renew the chains whose leases have expired.
func (t *leaseTable) dueSealsLocked(s *fsm.State, self string) (orders []sealOrder) {
	now := t.clock.now().mono
	if now-t.checked > t.ttl/2 {
		// This process, or the machine, was paused. The renewals may have been
		// paused too, or may be waiting to be read.
		t.since = now
	}
	t.checked = now
	t.pruneLocked(s)
	pick := newSealerPicker(t, s, self, now)
	for c := range s.Unsealed() {
		w := t.chainLocked(c, now)
		if w.sealer != c.Sealer {
			w.sealer = c.Sealer
			w.sealerSince = now
			w.replacement = ""
		}
		o := sealOrder{epoch: c.Epoch, node: c.Node, hint: max(w.durable, c.DurableHint)}
		if c.State == fsm.ChainOpen {
			o.expired = true
			o.crashed = t.crashedLocked(c.Node, c.Boot)
			o.silent = now - t.leaseStartLocked(c, w)
			o.sick = t.sickWriterLocked(s, c)
			// A failed proposal is repeated even if the node has come back,
			// because the leader has already refused to renew this chain.
			if o.silent < t.ttl && !o.crashed && o.sick == 0 && !w.ending {
				continue
			}
			w.ending = true
		} else if t.wellLocked(w.replacement, now) {
			o.sealer = w.replacement
			orders = append(orders, o)
			continue
		} else if !t.sealerOverdueLocked(s, c, w, now) {
			continue
		}
		if o.sealer = pick.sealer(c); o.sealer != c.Sealer {
			orders = append(orders, o)
		}
	}
	return orders
}

// sickWriterLocked returns why a chain's writer is sick, if the chain has logs; otherwise 0. A node
// opens a new chain whenever it loses one, so an empty chain is left alone.
func (t *leaseTable) sickWriterLocked(s *fsm.State, c *fsm.Chain) health.Cause {
	cause := t.verdicts.Cause(c.Node, c.Boot)
	if cause == 0 {
		return 0
	}
	for range s.LogsOn(c.Epoch) {
		return cause
	}
	return 0
}

// leaseStartLocked returns the moment from which an open chain's lease lasts one TTL. The
// chain was granted, and every renewal that its writer relies on was sent, no later.
func (t *leaseTable) leaseStartLocked(c *fsm.Chain, w *chainStatus) time.Duration {
	from := max(t.since, w.seen)
	if n := t.nodes[c.Node]; n != nil && n.boot == c.Boot {
		from = max(from, n.answered)
	}
	return from
}

// sealerOverdueLocked reports whether a chain's sealer is gone, is sick or takes too long.
func (t *leaseTable) sealerOverdueLocked(s *fsm.State, c *fsm.Chain, w *chainStatus, now time.Duration) bool {
	n, ok := s.Node(c.Sealer)
	if !ok || n.Removed || t.crashedLocked(n.Identity, n.Boot) || t.verdicts.Cause(n.Identity, n.Boot) != 0 {
		return true
	}
	from := max(t.since, w.sealerSince)
	if now-from >= sealerTimeout {
		return true
	}
	if n := t.nodes[c.Sealer]; n != nil {
		from = max(from, n.answered)
	}
	return now-from >= t.ttl
}

// pruneLocked drops sealed chains and removed nodes.
func (t *leaseTable) pruneLocked(s *fsm.State) {
	for e := range t.chains {
		if c, ok := s.Chain(e); !ok || c.State == fsm.ChainSealed {
			delete(t.chains, e)
		}
	}
	for identity := range t.nodes {
		if n, ok := s.Node(identity); !ok || n.Removed {
			delete(t.nodes, identity)
		}
	}
}

// sealerPicker spreads chains over the nodes that can seal.
type sealerPicker struct {
	self  string
	nodes []string       // alive and not sick, in the order of their identities
	busy  map[string]int // chains that each was asked to seal
}

func newSealerPicker(t *leaseTable, s *fsm.State, self string, now time.Duration) *sealerPicker {
	p := &sealerPicker{self: self, busy: make(map[string]int)}
	for n := range s.Nodes() {
		if !n.Removed && t.wellLocked(n.Identity, now) {
			p.nodes = append(p.nodes, n.Identity)
		}
	}
	for c := range s.Unsealed() {
		p.busy[c.Sealer]++
	}
	return p
}

// sealer chooses the live node that has the fewest chains to seal. It avoids the chain's
// writer and the current sealer as long as another node is alive. If no node is alive, it
// chooses the leader. For a chain with journal buckets all nodes take turns, because any of
// them may be the only one whose settings name those.
func (p *sealerPicker) sealer(c *fsm.Chain) string {
	if i := slices.Index(p.nodes, c.Sealer); i >= 0 && len(c.JournalBuckets) > 0 {
		next := p.nodes[(i+1)%len(p.nodes)]
		p.busy[next]++
		return next
	}
	best, rank := p.self, 3
	for _, n := range p.nodes {
		r := 0
		if n == c.Node {
			r = 1
		}
		if n == c.Sealer {
			r = 2
		}
		if r < rank || r == rank && p.busy[n] < p.busy[best] {
			best, rank = n, r
		}
	}
	p.busy[best]++
	return best
}
