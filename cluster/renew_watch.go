package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// transferPauseMax is the longest pause between two transfers of a renewalWatch, in leases.
const transferPauseMax = 64

// renewalWatch transfers leadership away from a leader that gets no renewals from a majority of
// the voters. Raft may work while the leader's gRPC port does not. The leader would then expire the
// majority's leases, although those nodes could keep writing under another leader. So it transfers
// leadership after two thirds of a lease, before that happens.
//
// Each transfer stalls logs, and it is useless if the next leader is cut off too. So the leader
// first asks the voters, over Raft's port, whose gRPC ports they reach. If a majority reaches no
// other voter, it stays, takes the logs over, and keeps asking.
type renewalWatch struct {
	m *Member

	// The transfers that this member has tried since it last saw a majority renew. A transfer
	// that reports a timeout counts, because it may still take effect.
	tries    int
	lastTry  time.Time
	lastTerm uint64

	loggedStay bool // it has logged that it stays, since renewals became overdue
}

// watchRenewals runs a renewalWatch until the member closes or fails.
func (m *Member) watchRenewals() {
	w, ttl := renewalWatch{m: m}, m.config.TTL
	for retry.Sleep(m.life, ttl/expiryChecksPerTTL) == nil && m.Err() == nil {
		if w.tries > 0 && w.majority(func(identity string) bool {
			age, ok := m.Ages(identity)
			return ok && age < ttl/2
		}) {
			w.tries = 0
		}
		if !w.overdue(0) {
			w.loggedStay = false
			continue
		}
		// The survey runs during the grace period, so it does not delay the transfer.
		grace, cancel := context.WithTimeout(m.life, m.config.renewalGrace())
		reach := w.survey(grace)
		<-grace.Done()
		cancel()
		if m.usableNow() == nil && w.overdue(m.config.renewalGrace()) {
			w.transferIfBetter(reach)
		}
	}
}

// renewalGrace is how long renewals may be overdue before the leader acts.
func (c *Config) renewalGrace() time.Duration { return max(c.TTL/3, c.Heartbeat) }

// majority reports whether a condition holds for most voters.
func (w *renewalWatch) majority(holds func(identity string) bool) bool {
	voters, yes := w.m.group.voters(), 0
	for _, s := range voters {
		if holds(string(s.ID)) {
			yes++
		}
	}
	return yes > len(voters)/2
}

// overdue reports whether this member leads, and has lacked a majority's renewals for at least d.
// A renewal is due a third of a lease after the last one. A node has a whole lease for its first
// renewal in a term, because it may be starting. Members that wait for the migration send none.
func (w *renewalWatch) overdue(d time.Duration) bool {
	t, term := w.m.leaseTable, w.m.group.raft.CurrentTerm()
	return w.m.leads() && w.m.migrated() && !w.majority(func(identity string) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		due := t.since + t.ttl
		if n := t.nodes[identity]; n != nil {
			due = max(t.since, n.answered) + t.ttl/3
		}
		return identity == w.m.me.Identity || t.term != term || t.clock.now().mono < due+d
	})
}

// reachability has, by voter, the voters whose gRPC ports it reaches. A voter that gave no
// answer has no entry: it is down, cut off from Raft too, or of a version without the query.
type reachability map[string][]string

// survey asks all voters whose gRPC ports they reach. A member without a prober learns
// nothing.
func (w *renewalWatch) survey(ctx context.Context) reachability {
	m := w.m
	if m.prober == nil {
		return nil
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	reach := make(reachability)
	for _, s := range m.group.voters() {
		wg.Go(func() {
			reached, err := m.group.streams.AskReach(ctx, m.group.raftAddress(string(s.ID)))
			if err != nil {
				m.logger.Debug("ask a voter which nodes it reaches", "identity", s.ID, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reach[string(s.ID)] = reached
		})
	}
	wg.Wait()
	return reach
}

// reaches reports whether from is known to reach to.
func (r reachability) reaches(from, to string) bool {
	return from == to || slices.Contains(r[from], to)
}

// mayReach is reaches with a guess for a voter that gave no answer: the opposite direction
// decides, and if that is unknown too, the answer is yes.
func (r reachability) mayReach(from, to string) bool {
	if _, known := r[from]; known {
		return r.reaches(from, to)
	}
	_, known := r[to]
	return !known || r.reaches(to, from)
}

// successor returns the first voter after this member, in the order of Raft's configuration, that
// replicates the Raft log and that a majority reaches; nil if there is none. In this order every
// voter gets its turn if the leaders have to guess.
func (w *renewalWatch) successor(reaches func(from, to string) bool) []raft.Server {
	m := w.m
	voters := m.group.voters()
	self := slices.IndexFunc(voters, func(s raft.Server) bool { return string(s.ID) == m.me.Identity })
	for _, s := range slices.Concat(voters[self+1:], voters[:max(self, 0)]) {
		one := []raft.Server{s}
		current, _ := m.group.followers.furthest(one, time.Now().Add(-m.config.Heartbeat/2))
		if current != nil && w.majority(func(from string) bool { return reaches(from, string(s.ID)) }) {
			return one
		}
	}
	return nil
}

// transferIfBetter transfers leadership to a voter that would get a majority's renewals.
//
// The survey may leave that open: voters gave no answer, or they reach this leader too and the
// fault lies elsewhere. The leader then tries one transfer. If leadership comes back to it, the
// others were no better, and it waits for the longest pause before it guesses again.
func (w *renewalWatch) transferIfBetter(reach reachability) {
	m := w.m
	term := m.group.raft.CurrentTerm()
	to := w.successor(reach.reaches)
	guess := to == nil || w.majority(func(from string) bool { return reach.reaches(from, m.me.Identity) })
	if to == nil {
		to = w.successor(reach.mayReach)
	}
	pauses := retry.Backoff{Min: m.config.TTL, Max: transferPauseMax * m.config.TTL}
	pause := pauses.Delay(w.tries - 1)
	if guess && term != w.lastTerm {
		pause = pauses.Max
	}
	pausing := w.tries > 0 && time.Since(w.lastTry) < pause
	if to == nil || pausing {
		if !w.loggedStay {
			w.loggedStay = true
			m.logger.Error("this leader gets no renewals from a majority, and stays because no other voter is known to do better: "+
				"check the network between the nodes' gRPC ports", "addr", m.config.Info.GRPC, "reached", reach)
		}
		return
	}
	w.tries++
	w.lastTry = time.Now()
	w.lastTerm = term
	if err := m.group.transfer(to); err != nil {
		m.logger.Warn("this leader gets no renewals from a majority, and could not transfer leadership", "to", to[0].ID, "err", err)
		return
	}
	m.metrics.abdications.Inc()
	m.logger.Error("this leader gets no renewals from a majority, and has transferred leadership: check the network to its gRPC port",
		"to", to[0].ID, "addr", m.config.Info.GRPC)
}
