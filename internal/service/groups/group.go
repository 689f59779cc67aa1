package groups

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// State is the phase of a group, by Kafka's name.
type State string

// The states.
const (
	Empty       State = "Empty"
	Preparing   State = "PreparingRebalance"  // it waits for the members to join
	Completing  State = "CompletingRebalance" // it waits for the leader's assignments
	Reconciling State = "Reconciling"         // members of an incremental group have not reached their targets
	Stable      State = "Stable"
)

// initialDelay is how long an empty group waits for more members after each new one, so that
// consumers that start together need one rebalance.
const initialDelay = 200 * time.Millisecond

// group is the state machine of an active group. The coordinator's mu guards it.
type group struct {
	c     *coordinator
	name  string
	state State  // of an incremental group: Empty or Stable
	token string // that its members count against

	generation             int32
	protocolType, protocol string
	leader                 string

	members   map[string]*member
	instances map[string]*member
	invited   map[string]*timer // ids that were given out, and have not joined yet
	supported map[string]int    // for each protocol, the members that have it
	arrivals  int               // counts the members that were ever added
	joined    int               // members whose join waits
	bytes     int
	followed  followed

	deadline timer // of the phase
	delay    timer // runs while the first members gather
	assigned bool  // the leader's assignments for this generation have arrived
	storing  int   // generations that are on their way to the table

	incremental bool
	owners      map[fragment.LogID]*member // by Assigned and Revoking
	logs        logsVersion                // that the targets were computed from
	dirty       bool                       // it has changed since the last save
	pending     *write                     // begins when the one under way ends
}

type member struct {
	Member
	arrival int
	session timer
	join    chan joinAnswer // set from its join until the rebalance answers it
	sync    chan syncAnswer // likewise
	synced  bool            // in this generation

	// In an incremental group.
	deadline timer       // for its part of a rebalance
	written  *write      // that has its last change
	logs     logsVersion // that its pattern was matched against
}

// timer calls a function with the coordinator's mu held. After stop or set, an earlier one is
// not called even if it was waiting for mu.
type timer struct{ running *time.Timer }

func (t *timer) set(c *coordinator, d time.Duration, f func()) {
	t.stop()
	var this *time.Timer
	this = time.AfterFunc(d, func() {
		c.locked(func() {
			if t.running == this {
				t.running = nil
				f()
			}
		})
	})
	t.running = this
}

func (t *timer) stop() {
	if t.running != nil {
		t.running.Stop()
		t.running = nil
	}
}

// activate continues a stored generation.
func (c *coordinator) activate(name, token string, from *Generation) *group {
	g := &group{
		c: c, name: name, state: Empty, generation: from.Number, protocolType: from.ProtocolType, protocol: from.Protocol, leader: from.Leader,
		members: map[string]*member{}, instances: map[string]*member{}, invited: map[string]*timer{}, supported: map[string]int{},
		token: token, incremental: from.Incremental, owners: map[fragment.LogID]*member{},
		followed: followed{topics: map[string]sighting{}},
	}
	c.active[name] = g
	c.accounts.add(token, usage{members: groupBytes + len(name)})
	for _, stored := range from.Members {
		if g.protocolType == ConsumerType {
			g.followStored(&stored)
		}
		m := g.add(stored)
		g.state = Stable
		m.synced = true
		g.heard(m)
		if g.incremental && len(m.Consumer.Revoking) > 0 {
			g.startRebalanceTimeout(m)
		}
	}
	return g
}

// release forgets the group if the table has all that there is to know of it.
func (g *group) release() {
	if g.state == Empty && len(g.invited) == 0 && g.storing == 0 && g.c.active[g.name] == g {
		delete(g.c.active, g.name)
		g.c.accounts.add(g.token, usage{members: -groupBytes - len(g.name)})
	}
}

func (g *group) stop() {
	g.deadline.stop()
	g.delay.stop()
	for _, m := range g.members {
		m.session.stop()
		m.deadline.stop()
	}
	for _, t := range g.invited {
		t.stop()
	}
}

// index adds a member to the group's maps and sums, or with sign -1 takes it out.
func (g *group) index(m *member, sign int) {
	g.grow(sign * m.size())
	for _, p := range m.Protocols {
		g.supported[p.Name] += sign
		if g.supported[p.Name] == 0 {
			delete(g.supported, p.Name)
		}
	}
	if c := m.Consumer; c != nil {
		for _, log := range slices.Concat(c.Assigned, c.Revoking) {
			if sign < 0 {
				delete(g.owners, log)
			} else {
				g.owners[log] = m
			}
		}
	}
	if sign < 0 {
		delete(g.members, m.ID)
		delete(g.instances, m.Instance)
		return
	}
	g.members[m.ID] = m
	if m.Instance != "" {
		g.instances[m.Instance] = m
	}
}

func (g *group) add(as Member) *member {
	g.arrivals++
	m := &member{Member: as, arrival: g.arrivals}
	g.index(m, 1)
	return m
}

// update gives a member what it has sent with its latest join.
func (g *group) update(m *member, as Member) {
	g.index(m, -1)
	if g.leader == m.ID {
		g.leader = as.ID
	}
	as.Assignment = m.Assignment
	m.Member = as
	g.index(m, 1)
}

func (g *group) remove(m *member) {
	g.answerJoin(m, joinAnswer{err: ErrUnknownMember})
	g.answerSync(m, syncAnswer{err: ErrUnknownMember})
	m.session.stop()
	m.deadline.stop()
	g.index(m, -1)
}

// heard restarts a member's session. A member that waits for an answer cannot send heartbeats.
func (g *group) heard(m *member) {
	m.session.set(g.c, m.Session, func() {
		if m.join == nil && m.sync == nil {
			g.evict(m, "its session timed out")
			g.rebalance()
		}
	})
}

func (g *group) evict(m *member, why string) {
	g.c.service.cfg.Logger.Info("removed a member from its group", "group", g.name, "member", m.ID, "host", m.Host, "reason", why)
	g.remove(m)
}

func (g *group) answerJoin(m *member, a joinAnswer) {
	if m.join != nil {
		m.join <- a
		m.join, g.joined = nil, g.joined-1
		g.heard(m)
	}
}

func (g *group) answerSync(m *member, a syncAnswer) {
	if m.sync != nil {
		m.sync <- a
		m.sync = nil
		g.heard(m)
	}
}

// ordered returns the members, the oldest first.
func (g *group) ordered() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int { return cmp.Compare(a.arrival, b.arrival) })
}

func (g *group) snapshot() *Generation {
	s := &Generation{Number: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader, Incremental: g.incremental}
	for _, m := range g.ordered() {
		s.Members = append(s.Members, m.Member)
	}
	if g.incremental {
		slices.SortFunc(s.Members, byID)
	}
	return s
}

func (g *group) rebalanceTimeout() (longest time.Duration) {
	for _, m := range g.members {
		longest = max(longest, m.Rebalance)
	}
	return longest
}

// rebalance begins a rebalance unless one is being prepared, and completes it if all have joined.
// An incremental group gets new targets.
func (g *group) rebalance() {
	if g.incremental {
		g.retarget(true)
		g.save()
		return
	}
	if g.state != Preparing {
		g.state = Preparing
		for _, m := range g.members {
			g.answerSync(m, syncAnswer{err: ErrRebalancing})
		}
		g.deadline.set(g.c, g.rebalanceTimeout(), g.joinTimedOut)
	}
	if g.joined == len(g.members) && (g.delay.running == nil || g.joined == 0) {
		g.nextGeneration()
	}
}

// joinTimedOut goes on without the members that have not joined. A static one stays, and gets an
// assignment, until its session ends.
func (g *group) joinTimedOut() {
	for _, m := range g.members {
		if m.join == nil && m.Instance == "" {
			g.evict(m, "it did not join the rebalance within max.poll.interval.ms")
		}
	}
	if g.joined == 0 && len(g.members) > 0 { // none can be the leader
		g.deadline.set(g.c, max(g.rebalanceTimeout(), sessionMin), g.joinTimedOut)
		return
	}
	g.nextGeneration()
}

// nextGeneration answers the joins.
func (g *group) nextGeneration() {
	g.deadline.stop()
	g.delay.stop()
	g.generation, g.assigned = nextEpoch(g.generation), false
	if len(g.members) == 0 {
		g.state, g.protocol, g.leader = Empty, "", ""
		g.store(func(error) {}) // it is not refused, because it needs no room
		return
	}
	all := g.ordered()
	if leader := g.members[g.leader]; leader == nil || leader.join == nil {
		g.leader = all[slices.IndexFunc(all, func(m *member) bool { return m.join != nil })].ID
	}
	g.state, g.protocol = Completing, g.vote()
	for _, m := range all {
		g.assign(m, nil)
		m.synced = false
	}
	for _, m := range all {
		g.answerJoin(m, g.joinedAs(m))
	}
	g.deadline.set(g.c, g.rebalanceTimeout(), g.syncTimedOut)
}

func (g *group) syncTimedOut() {
	before := len(g.members)
	for _, m := range g.members {
		if !m.synced {
			g.evict(m, "it did not ask for its assignment within max.poll.interval.ms")
		}
	}
	if len(g.members) < before {
		g.rebalance()
	}
}

func (g *group) assign(m *member, assignment []byte) {
	g.grow(len(assignment) - len(m.Assignment))
	m.Assignment = assignment
}

// vote returns the protocol that most members prefer, of those that all have.
func (g *group) vote() (chosen string) {
	votes := map[string]int{}
	for _, m := range g.ordered() {
		p := m.Protocols[slices.IndexFunc(m.Protocols, func(p Protocol) bool { return g.supported[p.Name] == len(g.members) })].Name
		if votes[p]++; votes[p] > votes[chosen] {
			chosen = p
		}
	}
	return chosen
}

// store writes the generation to the table, and calls done unless a classic group has begun another
// rebalance by then. done gets nil or an *api.LimitError. After any other error the table is
// unknown, so the term ends, and the next one starts from what was stored.
func (g *group) store(done func(refusal error)) {
	next := g.snapshot()
	state, token := g.state, g.token // both may change before the write runs
	g.storing++
	g.c.enqueue(func(t *table) error { return g.c.service.storeGeneration(t, g.name, token, next) }, func(err error) {
		if err != nil && !errs.Has[*api.LimitError](err) {
			g.c.term.End(err)
			return
		}
		g.storing--
		sameRebalance := g.generation == next.Number && g.state == state
		if next.Incremental || sameRebalance {
			done(err)
		}
		g.flush()
		g.release()
	})
}

func (s *Service) storeGeneration(t *table, name, token string, next *Generation) error {
	old, size := t.groups[name], next.size()
	if old == nil && len(next.Members) == 0 {
		return nil
	}
	more := size - old.usage(name).members
	owner, err := s.admit(t, name, token, usage{members: more})
	if err == nil && more > 0 && next.Incremental { // the targets are known only now
		err = s.capacity().checkMembers(size)
	}
	if err != nil && len(next.Members) > 0 {
		return err
	} else if err != nil {
		next.ProtocolType, owner = "", old.token
	}
	if old != nil && len(old.generation.Members) == 0 && len(next.Members) > 0 {
		t.forgetEpochs(name)
	}
	t.setGeneration(name, next)
	t.setToken(name, owner)
	return nil
}
