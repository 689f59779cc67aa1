package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/groups/assignor"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/wal/api"
)

// In an incremental group (KIP-848), each generation is a target assignment. Members move towards it
// one by one, each at its own heartbeats. Two invariants hold, in memory and in every stored state:
//
//   - A partition is in Assigned or Revoking of at most one member.
//   - A member learns of an epoch or an assignment only after it is stored.

// Consumer is the state of a member of an incremental group. It is replaced, never changed, and is
// replaced whenever the rest of its Member changes. All its slices are sorted.
type Consumer struct {
	Epoch    int32 // the generation that it has reached
	Previous int32 // what it sent when Epoch last rose; it still has that if the response was lost
	Since    int32 // it has given up no partition since this epoch
	Away     bool  // a static member has left, and its partitions wait for its next process

	Rack, Assignor, Pattern string
	Topics                  []string // that it has named
	Matched                 []string // by Pattern

	Target   []fragment.LogID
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

// between reports whether an epoch is the member's, or an earlier one from first on.
func (c *Consumer) between(first, epoch int32) bool {
	return !c.Away && (epoch == c.Epoch || first <= epoch && epoch < c.Epoch)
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
	as := m.Member
	as.Consumer = new(*m.Consumer)
	f(as.Consumer)
	g.update(m, as)
	g.dirty = true
}

// logsVersion changes whenever a log is created or deleted. It is never zero, because a shard is a log.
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
	// A static member keeps its place in the order when its process restarts.
	all := slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Or(cmp.Compare(min(len(b.Instance), 1), min(len(a.Instance), 1)), cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.ID, b.ID))
	})
	g.logs = version
	g.protocol = voteAssignor(all)
	members := make([]assignor.Member, len(all))
	partitions := map[string][]fragment.LogID{}
	for i, m := range all {
		members[i] = assignor.Member{Topics: m.Consumer.subscriptions(), Has: m.Consumer.Target}
		for _, topic := range members[i].Topics {
			if _, known := partitions[topic]; !known {
				partitions[topic] = g.c.service.partitionsOf(topic)
			}
		}
	}
	for i, target := range assignor.ByName[g.protocol](members, partitions) {
		if !slices.Equal(target, members[i].Has) {
			g.change(all[i], func(c *Consumer) { c.Target = target })
			changed = true
		}
	}
	if changed {
		g.generation = after(g.generation)
		g.dirty = true
	}
	if len(all) == 0 {
		g.state = Empty
		g.protocol = ""
	} else {
		g.state = Stable
	}
}

// voteAssignor returns the assignor that most members name, or the default if none names one.
func voteAssignor(members []*member) string {
	chosen := assignor.Default
	votes := map[string]int{}
	for _, m := range members {
		name := m.Consumer.Assignor
		if assignor.ByName[name] == nil {
			continue
		}
		votes[name]++
		if votes[name] > votes[chosen] {
			chosen = name
		}
	}
	return chosen
}

// reconcile takes a member one step towards its target. It first gives up what it must, and then
// gets what no other member holds. sent is the epoch in its request, and owned is what it says that
// it holds; nil: it has not said.
func (g *group) reconcile(m *member, sent int32, owned []fragment.LogID) {
	old := m.Consumer
	holds := func(log fragment.LogID) bool {
		return (owned == nil || has(owned, log)) && !g.c.service.shards.Deleted(log)
	}
	if old.reached(g.generation) || slices.ContainsFunc(old.Revoking, holds) {
		return
	}
	m.deadline.stop()
	released := len(old.Revoking) > 0 // it has given up partitions
	next := *old
	next.Revoking = filter(old.Assigned, func(log fragment.LogID) bool { return !has(old.Target, log) })
	if mustRevoke := slices.ContainsFunc(next.Revoking, holds); mustRevoke {
		next.Assigned = filter(old.Assigned, func(log fragment.LogID) bool { return has(old.Target, log) })
		if released {
			next.Epoch = after(old.Epoch) // still below the generation, because the target has changed twice
		}
		g.expect(m)
	} else {
		released = released || len(next.Revoking) > 0
		next.Revoking = nil
		next.Epoch = g.generation
		freeOrOwn := func(log fragment.LogID) bool { return g.owners[log] == nil || g.owners[log] == m }
		next.Assigned = filter(old.Target, freeOrOwn)
	}
	if released || old.Epoch == 0 {
		next.Since = next.Epoch
	}
	if next.Epoch != old.Epoch {
		next.Previous = cmp.Or(sent, next.Epoch)
	} else if !released && slices.Equal(next.Assigned, old.Assigned) {
		return
	}
	g.change(m, func(c *Consumer) { *c = next })
}

// expect removes a member unless it does its part of a rebalance in time.
func (g *group) expect(m *member) {
	if m.deadline.running == nil {
		m.deadline.set(g.c, m.Rebalance, func() {
			g.evict(m, "it did not do its part of a rebalance within max.poll.interval.ms")
			g.rebalance()
		})
	}
}

// enroll adds a member, or updates m if that is not nil. It reports whether a new generation is needed.
func (g *group) enroll(m *member, as Member) (_ *member, changed bool) {
	g.dirty = true
	if m == nil {
		return g.add(as), true
	}
	old, next := m.Consumer, as.Consumer
	g.update(m, as)
	return m, old.Assignor != next.Assignor || !slices.Equal(old.subscriptions(), next.subscriptions())
}

// write is one attempt to store an incremental group.
type write struct {
	done    chan struct{}
	ended   bool
	refusal error     // an *api.LimitError
	causes  []*member // are removed after a refusal, so that the others can go on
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
	if g.storing == 0 || g.state == Empty { // an empty group may turn classic at any time
		g.flush()
	}
	return w
}

func (g *group) flush() {
	w := g.pending
	if w == nil {
		return
	}
	g.pending = nil
	g.store(func(refusal error) {
		w.ended, w.refusal = true, refusal
		close(w.done)
		for _, m := range w.causes {
			if refusal != nil && g.members[m.ID] == m {
				g.evict(m, refusal.Error())
				g.rebalance()
			}
		}
		w.causes = nil
	})
}

// saveFor is save for a call of a member. wait returns nil once the member's state is stored, which
// is at once if that has not changed. grew says that the call has added to the group.
func (g *group) saveFor(m *member, grew bool) (wait func(context.Context) error) {
	if m.written != nil && m.written.refusal != nil { // if it is refused again, no other member was the cause
		g.dirty = true
		grew = true
	}
	if w := g.save(); w != nil {
		m.written = w
		if grew {
			w.causes = append(w.causes, m)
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
		if w.refusal != nil && !grew {
			return fmt.Errorf("%w: store the group: %v", api.ErrUnavailable, w.refusal)
		}
		return w.refusal
	}
}
