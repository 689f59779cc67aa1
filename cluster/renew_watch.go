package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/internal/retry"
)

// renewalWatch makes a leader hand over if it gets no renewals from a majority of the voters.
// Raft may work while the gRPC port does not. The leader would then expire the majority, which
// could write on under another leader. It hands over after two thirds of a lease, before that happens.
//
// Only leaseExpiryLoop calls check.
type renewalWatch struct {
	m *Member

	since time.Time // when the majority's renewals were first a third of a lease old; zero: they are not
	// No leader may be better, for example if all gRPC ports are cut off. So each hand-over
	// doubles the pause before the next, until this member sees a majority renew.
	handOvers int
	next      time.Time
	outcome   atomic.Pointer[error] // of the last try, until check has seen it
	trying    bool
}

func (w *renewalWatch) check() {
	m, ttl := w.m, w.m.config.TTL
	if err := w.outcome.Swap(nil); err != nil {
		w.trying, w.since = false, time.Time{}
		if *err == nil {
			w.next = time.Now().Add(retry.Backoff{Min: 4 * ttl, Max: 64 * ttl}.Delay(w.handOvers))
			w.handOvers++
		}
	}
	if w.handOvers > 0 && w.majority(func(identity string) bool {
		age, ok := m.Ages(identity)
		return ok && age < ttl/2
	}) {
		w.handOvers, w.next = 0, time.Time{}
	}
	switch {
	case !m.leads() || w.majority(w.renews):
		w.since = time.Time{}
	case w.since.IsZero():
		w.since = time.Now()
	case !w.trying && time.Since(w.since) >= max(ttl/3, m.config.Heartbeat) && !time.Now().Before(w.next):
		w.trying = m.spawn(func() {
			err := w.handOver()
			w.outcome.Store(&err)
		})
	}
}

// majority reports whether something holds for most voters.
func (w *renewalWatch) majority(holds func(identity string) bool) bool {
	voters, yes := 0, 0
	for _, s := range w.m.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		if voters++; holds(string(s.ID)) {
			yes++
		}
	}
	return yes > voters/2
}

// renews reports whether a node has renewed here lately. For its first renewal in a term it has
// a whole lease, because it may be starting.
func (w *renewalWatch) renews(identity string) bool {
	t, term := w.m.leaseTable, w.m.raft.CurrentTerm()
	t.mu.Lock()
	defer t.mu.Unlock()
	due := t.since + t.ttl
	if n := t.nodes[identity]; n != nil {
		due = max(t.since, n.answered) + t.ttl/3
	}
	return identity == w.m.me.Identity || t.term != term || t.clock.now().mono < due
}

// handOver transfers leadership to the next voter, in the order of the configuration, that takes
// the Raft log. So every voter gets its turn if several are cut off.
func (w *renewalWatch) handOver() error {
	m := w.m
	servers := m.servers()
	self := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == m.me.Identity })
	for _, s := range slices.Concat(servers[self+1:], servers[:max(self, 0)]) {
		heirs := []raft.Server{s}
		if heir, _ := m.answers.furthest(heirs, time.Now().Add(-m.config.Heartbeat/2)); heir == nil || s.Suffrage != raft.Voter {
			continue
		}
		if err := m.transfer(heirs); err != nil {
			m.logger.Warn("this leader gets no renewals from a majority, and could not transfer leadership", "to", s.ID, "err", err)
			return err
		}
		m.metrics.abdications.Inc()
		m.logger.Error("this leader gets no renewals from a majority, and has transferred leadership: check the network to its gRPC port",
			"to", s.ID, "addr", m.config.Info.GRPC)
		return nil
	}
	return errNoHeir
}
