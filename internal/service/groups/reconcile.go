package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// In an incremental group (KIP-848), each generation is a target assignment. Members move towards it
// one by one, each at its own heartbeats. Two invariants hold, in memory and in every stored state:
//
//   - A partition is in Assigned or Revoking of at most one member.
//   - A member learns of an epoch or an assignment only after it is stored.

// Consumer is the state of a member of an incremental group. All its slices are sorted.
//
// A Consumer is immutable, because the group shares it with the table and with responses: use group.change.
// A change to any other field of the Member needs a new Consumer too, because the table compares
// the pointers to find the members that it must store.
type Consumer struct {
	// Epoch is the generation that the member has reached.
	Epoch int32
	// OldestHeartbeatEpoch is the epoch that the member sent in the heartbeat that last raised Epoch.
	// If the response was lost, the member sends it again, and must not be fenced for that.
	OldestHeartbeatEpoch int32
	// OldestCommitEpoch is the epoch since which the member has given up no partition. A commit with an
	// older epoch is refused, because it may be for a partition that another member reads by now.
	OldestCommitEpoch int32
	// Away says that a static member has left. Its partitions are kept for its next process.
	Away bool

	Rack, Assignor, Pattern string
	Topics                  []string // the topics that the member subscribes to by name
	Matched                 []string // the topics that match Pattern

	Target   []fragment.LogID // the assignor wants it to have these
	Assigned []fragment.LogID // it may read these
	Revoking []fragment.LogID // it has been told to give these up, and has not confirmed that
}

func (c *Consumer) subscriptions() []string {
	if len(c.Matched) == 0 {
		return c.Topics
	}
	return setOf(slices.Concat(c.Topics, c.Matched))
}

func (c *Consumer) reached(generation int32) bool {
	return c.Epoch == generation && len(c.Revoking) == 0 && slices.Equal(c.Assigned, c.Target)
}

// epochInRange reports whether epoch lies between oldest and c.Epoch, both included. A member that is away
// has no valid epoch.
func (c *Consumer) epochInRange(oldest, epoch int32) bool {
	if c.Away {
		return false
	}
	return epoch == c.Epoch || oldest <= epoch && epoch < c.Epoch // c.Epoch is below oldest once it has wrapped around
}

// setOf sorts in place, and drops repetitions.
func setOf[T cmp.Ordered](all []T) []T {
	slices.Sort(all)
	return slices.Compact(all)
}

func has(set []fragment.LogID, log fragment.LogID) bool {
	_, ok := slices.BinarySearch(set, log)
	return ok
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, x := range all {
		if keep(x) {
			kept = append(kept, x)
		}
	}
	return kept
}

// change replaces a member's Consumer with a copy that f has changed.
func (g *group) change(m *member, f func(*Consumer)) {
	updated := m.Member
	updated.Consumer = new(*m.Consumer)
	f(updated.Consumer)
	g.update(m, updated)
	g.dirty = true
}

// logsVersion changes whenever a log is created or deleted. The zero value means "not computed yet". It differs
// from every real version, because the group's own shard is a log, so count is at least 1.
type logsVersion struct {
	highest fragment.LogID
	count   int
}

func (s *Service) logsVersion() (v logsVersion) {
	s.cfg.Meta.View(func(m *fsm.State) { v = logsVersion{m.HighestLog(), m.LogCount()} })
	return v
}

// partitionsOf returns the logs of a topic by partition; none if this node does not know the topic.
func (s *Service) partitionsOf(topic string) (logs []fragment.LogID) {
	if name, err := topics.LogName(topic); err == nil {
		s.cfg.Meta.View(func(m *fsm.State) {
			for l, ok := m.Partition(name, 0); ok; l, ok = m.Partition(name, len(logs)) {
				logs = append(logs, l.ID)
			}
		})
	}
	return logs
}

// retarget begins a generation if the members or their subscriptions have changed, or if topics
// have changed so that the assignor has another result.
func (g *group) retarget(changed bool) {
	version := g.c.service.logsVersion()
	if !changed && version == g.logs {
		return
	}
	all := slices.SortedFunc(maps.Values(g.members), staticFirst)
	g.logs = version
	g.protocol = voteAssignor(all)
	members := make([]assignorMember, len(all))
	partitions := map[string][]fragment.LogID{}
	for i, m := range all {
		members[i] = assignorMember{Topics: m.Consumer.subscriptions(), Has: m.Consumer.Target}
		for _, topic := range members[i].Topics {
			if _, known := partitions[topic]; !known {
				partitions[topic] = g.c.service.partitionsOf(topic)
			}
		}
	}
	for i, target := range assignors[g.protocol](members, partitions) {
		if !slices.Equal(target, members[i].Has) {
			g.change(all[i], func(c *Consumer) { c.Target = target })
			changed = true
		}
	}
	if changed {
		g.generation = nextEpoch(g.generation)
		g.dirty = true
	}
	if len(all) == 0 {
		g.state = Empty
		g.protocol = ""
	} else {
		g.state = Stable
	}
}

// staticFirst orders members for the assignor: static members by instance id, then the others by member id.
// A static member gets a new member id when its process restarts, and this order keeps it in its place.
func staticFirst(a, b *member) int {
	aStatic, bStatic := a.Instance != "", b.Instance != ""
	switch {
	case aStatic && !bStatic:
		return -1
	case bStatic && !aStatic:
		return 1
	}
	return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.ID, b.ID))
}

// voteAssignor returns the assignor that most members name, or the default if none names one.
func voteAssignor(members []*member) string {
	chosen := DefaultAssignor
	votes := map[string]int{}
	for _, m := range members {
		name := m.Consumer.Assignor
		if assignors[name] == nil {
			continue
		}
		votes[name]++
		if votes[name] > votes[chosen] {
			chosen = name
		}
	}
	return chosen
}

// reconcile takes a member one step towards its target. The member must first give up the partitions that
// are not in its target, and confirm that. Then it gets those of its target that no other member holds.
//
// sentEpoch is the epoch in the member's request. owned is the partitions that the request says it still
// reads, or nil if the request does not say.
func (g *group) reconcile(m *member, sentEpoch int32, owned []fragment.LogID) {
	old := m.Consumer
	if old.reached(g.generation) {
		return
	}
	if g.mayStillRead(owned, old.Revoking) {
		return // wait for its confirmation
	}
	m.deadline.stop()

	surplus := filter(old.Assigned, func(log fragment.LogID) bool { return !has(old.Target, log) })
	mustRevoke := g.mayStillRead(owned, surplus)
	var next Consumer
	if mustRevoke {
		next = old.withRevocation(surplus)
		g.startRebalanceTimeout(m)
	} else {
		next = g.atGeneration(m)
	}

	confirmedRevocation := len(old.Revoking) > 0
	droppedSurplus := len(surplus) > 0 && !mustRevoke // it had stopped reading them without being told
	gaveUpPartitions := confirmedRevocation || droppedSurplus
	isNew := old.Epoch == 0
	if gaveUpPartitions || isNew {
		next.OldestCommitEpoch = next.Epoch
	}
	epochChanged := next.Epoch != old.Epoch
	if epochChanged {
		next.OldestHeartbeatEpoch = sentEpoch
		if sentEpoch == epochJoin { // a member that joins has no earlier epoch to send again
			next.OldestHeartbeatEpoch = next.Epoch
		}
	}
	if epochChanged || gaveUpPartitions || !slices.Equal(next.Assigned, old.Assigned) {
		g.change(m, func(c *Consumer) { *c = next })
	}
}

// mayStillRead reports whether a member may still read any of logs, given the partitions that it says it owns.
// If it has not said (owned is nil), it may read all of them. Deleted logs do not count.
func (g *group) mayStillRead(owned, logs []fragment.LogID) bool {
	return slices.ContainsFunc(logs, func(log fragment.LogID) bool {
		return (owned == nil || has(owned, log)) && !g.c.service.shards.Deleted(log)
	})
}

// withRevocation returns the state in which a member is told to give up surplus. The member must have
// confirmed any earlier revocation.
func (c *Consumer) withRevocation(surplus []fragment.LogID) Consumer {
	next := *c
	next.Assigned = filter(c.Assigned, func(log fragment.LogID) bool { return has(c.Target, log) })
	next.Revoking = surplus
	if len(c.Revoking) > 0 {
		// The partitions of the earlier revocation are free now, so commits from before must be told apart by
		// their epoch. The new epoch is still below the group's generation: each of the two revocations
		// comes from a new target, and each new target has raised the generation.
		next.Epoch = nextEpoch(c.Epoch)
	}
	return next
}

// atGeneration returns the state of a member that has nothing left to give up. It has the group's generation
// as its epoch, and the partitions of its target that no other member holds.
func (g *group) atGeneration(m *member) Consumer {
	freeOrOwn := func(log fragment.LogID) bool { return g.owners[log] == nil || g.owners[log] == m }
	next := *m.Consumer
	next.Epoch = g.generation
	next.Assigned = filter(next.Target, freeOrOwn)
	next.Revoking = nil
	return next
}

// startRebalanceTimeout starts the timer that evicts a member unless it does its part of a rebalance in time.
// A timer that is already running keeps its deadline.
func (g *group) startRebalanceTimeout(m *member) {
	if m.deadline.running == nil {
		m.deadline.set(g.c, m.Rebalance, func() {
			g.evict(m, "it did not do its part of a rebalance within max.poll.interval.ms")
			g.rebalance()
		})
	}
}

// enroll adds a member, or updates m if that is not nil. It reports whether a new generation is needed.
func (g *group) enroll(m *member, updated Member) (_ *member, changed bool) {
	g.dirty = true
	if m == nil {
		return g.add(updated), true
	}
	old, next := m.Consumer, updated.Consumer
	g.update(m, updated)
	return m, old.Assignor != next.Assignor || !slices.Equal(old.subscriptions(), next.subscriptions())
}

// write is one attempt to store an incremental group.
type write struct {
	done    chan struct{}
	ended   bool
	refusal error // an *api.LimitError
	// suspects are the members that may have made the group too large. If the write is refused, they are
	// evicted, so that the rest of the group can be stored.
	suspects []*member
}

// save returns the write that will have all changes so far; nil if there are none. Changes share a
// write while an earlier one is under way.
func (g *group) save() *write {
	if !g.dirty {
		return nil
	}
	g.dirty = false
	if g.pending == nil {
		g.pending = &write{done: make(chan struct{})}
	}
	w := g.pending
	// The write of an empty group must not wait. The next join may make the group classic, and a later flush
	// would then store that group in the middle of its rebalance, and might never end w.
	if g.storing == 0 || g.state == Empty {
		g.flush()
	}
	return w
}

// flush starts the pending write, if there is one, with the group as it is now.
func (g *group) flush() {
	w := g.pending
	if w == nil {
		return
	}
	g.pending = nil
	g.store(func(refusal error) {
		w.ended, w.refusal = true, refusal
		close(w.done)
		for _, m := range w.suspects {
			if refusal != nil && g.members[m.ID] == m {
				g.evict(m, refusal.Error())
				g.rebalance()
			}
		}
		w.suspects = nil
	})
}

// saveFor is save for a request of member m. wait returns nil once m's state is stored, which is at once
// if that has not changed.
//
// suspect says that the request may have made the group larger, for example by a join or a new subscription.
// If a limit refuses the write, a suspect is evicted and gets the *api.LimitError. Other members get
// api.ErrUnavailable, and try again.
func (g *group) saveFor(m *member, suspect bool) (wait func(context.Context) error) {
	if m.written != nil && m.written.refusal != nil {
		// m's last change was refused, and that write's suspects are gone. Write again. If that is
		// refused too, evicting them was not enough, so m is a suspect this time.
		g.dirty = true
		suspect = true
	}
	if w := g.save(); w != nil {
		m.written = w
		if suspect {
			w.suspects = append(w.suspects, m)
		}
	}
	w := m.written
	return func(ctx context.Context) error {
		if w == nil {
			return nil
		}
		if _, err := await(ctx, g.c, w.done); err != nil {
			return err
		}
		if w.refusal != nil && !suspect {
			return fmt.Errorf("%w: store the group: %v", api.ErrUnavailable, w.refusal)
		}
		return w.refusal
	}
}
