package groups

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/topics"
)

// Clients keep their positions by the name of a topic, even through a rebalance. If a restore or a fork gives
// that name to other records, a member would go on at its old position, and commit past records that it has not read.
// So the coordinator removes such members before it serves the group's next call. Their commits are refused, and they
// join again and fetch the committed offsets.
//
// Members stay if a deletion is undone and the name was no other topic in between, since their positions are right.
// They also stay if the topic is created again empty, as in Kafka. It has no committed offsets to go back to, and
// with auto.offset.reset=latest a member would skip what was written before it joined again.

// followedMin is how many names a group follows before it looks for those that no member subscribes to.
const followedMin = 64

// followed is the topics that a group's members subscribe to, by the names of their logs.
type followed struct {
	topics  map[string]sighting
	highest fragment.LogID // of the metadata at the last check
	pruned  int            // the size of topics when it was last pruned
}

// sighting is what a name stood for when the coordinator last saw a topic under it.
type sighting struct {
	first  fragment.LogID // partition 0; if there was no topic, the lowest id that one can get
	origin fragment.LogID // see originOf; 0: there was no topic
	// inherited says that members have positions from an earlier term, in a topic that this coordinator has not seen.
	inherited bool
}

// originOf is the same for partition 0 of a topic before its deletion and after that is undone.
func originOf(l *fsm.Log) fragment.LogID { return cmp.Or(l.FormerID, l.ID) }

func sightingOf(m *fsm.State, name string) sighting {
	if l, ok := m.Partition(name, 0); ok {
		return sighting{first: l.ID, origin: originOf(l)}
	}
	return sighting{first: m.HighestLog() + 1}
}

// replacedBy reports whether positions from the time of the sighting may be wrong in the topic whose partition 0 is l.
func (s sighting) replacedBy(m *fsm.State, name string, l *fsm.Log) bool {
	beganEmpty := l.Fork == nil && l.Import == nil
	switch {
	case beganEmpty, l.ID == s.first:
		return false
	case s.inherited:
		return l.FormerID == 0 || otherWasDeleted(m, name, l.FormerID, l)
	case s.origin != 0 && s.origin != originOf(l):
		return true
	}
	return otherWasDeleted(m, name, s.first, l) // it may have come and gone between two calls of the group
}

// otherWasDeleted reports whether the trash has a deleted topic of the name, with an id from first on, that l does not continue.
func otherWasDeleted(m *fsm.State, name string, first fragment.LogID, l *fsm.Log) bool {
	for item := range m.Trash() {
		if item.Reason == fsm.TrashDeleted && item.Logs[0].ID >= first && item.Restored != l.ID && item.Name() == name {
			return true
		}
	}
	return false
}

// subscribedLogs returns the log names of the topics that a consumer subscribes to.
func (m *Member) subscribedLogs() (names []string) {
	var all []string
	if m.Classic() {
		all = subscribed(m.Protocols[0].Metadata)
	} else {
		all = m.Consumer.subscriptions()
	}
	for _, topic := range all {
		if name, err := topics.LogName(topic); err == nil {
			names = append(names, name)
		}
	}
	return names
}

// follow notes the topics of a consumer that is about to join, or to change its subscriptions.
func (g *group) follow(as *Member) {
	f := &g.followed
	if len(f.topics) > max(2*f.pruned, followedMin) {
		g.pruneFollowed()
	}
	names := as.subscribedLogs()
	g.c.service.cfg.Meta.View(func(m *fsm.State) {
		for _, name := range names {
			if _, known := f.topics[name]; !known {
				f.topics[name] = sightingOf(m, name)
			}
		}
	})
}

func (g *group) pruneFollowed() {
	wanted := map[string]bool{}
	for _, m := range g.members {
		for _, name := range m.subscribedLogs() {
			wanted[name] = true
		}
	}
	maps.DeleteFunc(g.followed.topics, func(name string, _ sighting) bool { return !wanted[name] })
	g.followed.pruned = len(g.followed.topics)
}

// followStored is follow for a member of an earlier term, whose sightings were not stored.
func (g *group) followStored(as *Member) {
	names := as.subscribedLogs()
	g.c.service.cfg.Meta.View(func(m *fsm.State) {
		deleted := as.firstDeleted(m)
		for _, name := range names {
			l, exists := m.Partition(name, 0)
			var predates bool
			if as.Consumer != nil {
				predates = deleted != 0 && (!exists || deleted < l.ID)
			} else { // a classic assignment has only names, but the member's id has the time of its join
				predates = !exists || fragment.Micros(serialOf(as.ID)) < l.Created
			}
			if predates {
				g.followed.topics[name] = sighting{inherited: true}
			} else if _, known := g.followed.topics[name]; !known {
				g.followed.topics[name] = sightingOf(m, name)
			}
		}
	})
}

// firstDeleted returns the lowest deleted log that a member of an incremental group holds, or 0.
func (m *Member) firstDeleted(meta *fsm.State) fragment.LogID {
	if m.Consumer == nil {
		return 0
	}
	for _, log := range setOf(slices.Concat(m.Consumer.Assigned, m.Consumer.Revoking)) {
		if _, exists := meta.Log(log); !exists && log <= meta.HighestLog() {
			return log
		}
	}
	return 0
}

// checked returns an active group, or nil. It first removes the members whose topics were replaced.
func (c *coordinator) checked(name string) *group {
	g := c.active[name]
	if g == nil {
		return nil
	}
	replaced := g.findReplaced()
	if len(replaced) == 0 {
		return g
	}
	before := len(g.members)
	for _, m := range g.members {
		if slices.ContainsFunc(m.subscribedLogs(), func(name string) bool { return replaced[name] }) {
			g.evict(m, "a topic that it reads was replaced, so it must fetch the committed offsets again")
		}
	}
	if len(g.members) < before {
		g.rebalance()
	}
	return g
}

// findReplaced brings the sightings up to date, and returns the names that stand for other records now.
func (g *group) findReplaced() (replaced map[string]bool) {
	f := &g.followed
	g.c.service.cfg.Meta.View(func(m *fsm.State) {
		if m.HighestLog() == f.highest {
			return
		}
		f.highest = m.HighestLog()
		replaced = map[string]bool{}
		for name, last := range f.topics {
			l, exists := m.Partition(name, 0)
			if !exists {
				continue
			}
			if last.replacedBy(m, name, l) {
				replaced[name] = true
			}
			f.topics[name] = sightingOf(m, name)
		}
	})
	return replaced
}
