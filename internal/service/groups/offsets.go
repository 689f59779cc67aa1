package groups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/topics"
)

// refreshes says how often within its retention a commit that changes nothing is stored all the
// same: hourly by default. Idle consumers repeat their commits every few seconds.
const refreshes = 7 * 24

// beginCommit is Commit, and waits as long as ctx lasts.
func (s *Service) beginCommit(ctx context.Context, who Identity, token string, offsets []Offset) (wait func() error, err error) {
	if err := s.recordEmpty(ctx, offsets); err != nil {
		return nil, err
	}
	commit := func(t *table) (none struct{}, _ error) {
		if err := t.checkMemory(who.Group); err != nil {
			return none, err
		}
		return none, s.commit(t, who.Group, token, offsets)
	}
	var stored func() (struct{}, error)
	err = s.inGroup(ctx, who.Group, func(c *coordinator, g *group) error {
		if who.Generation >= 0 || g.hasMembers() {
			if err := g.mayCommit(who); err != nil {
				return err
			}
		}
		stored = start(ctx, c, true, commit)
		return nil
	})
	return func() error {
		_, err := stored()
		if err == nil && slices.ContainsFunc(offsets, func(o Offset) bool { return s.shards.Deleted(o.Log) }) {
			// The caller may have meant a new topic of that name, which this node did not know yet.
			return fmt.Errorf("%w: a topic was deleted during the commit", api.ErrUnavailable)
		}
		return err
	}, err
}

// recordEmpty lets offsets in partitions that were never written outlast a recovery.
func (s *Service) recordEmpty(ctx context.Context, offsets []Offset) error {
	logs := make([]fragment.LogID, len(offsets))
	for i, o := range offsets {
		logs[i] = o.Log
	}
	return s.shards.Attach(ctx, logs...)
}

func (g *group) hasMembers() bool { return g != nil && len(g.members) > 0 }

// commit puts a group's offsets into the table, where they replace those of open transactions.
func (s *Service) commit(t *table, name, token string, offsets []Offset) error {
	g := t.groups[name]
	at := now()
	changed := make(map[fragment.LogID]Offset, len(offsets))
	for _, o := range offsets {
		if o.Time == 0 || o.Time > at {
			o.Time = at
		}
		changed[o.Log] = o
	}
	more := 0 // bytes by which the group grows
	for log, o := range changed {
		more += o.size()
		if g != nil {
			more -= g.offsets[log].size()
		}
	}
	for _, log := range s.repeated(g, changed) {
		delete(changed, log)
	}
	replaced := func(p pendingOffset) bool {
		return p.group == name && slices.ContainsFunc(offsets, func(o Offset) bool { return o.Log == p.Log })
	}
	if len(changed) == 0 {
		t.supersede(replaced)
		return nil
	}
	owner, err := s.admit(t, name, token, usage{offsets: more})
	if err != nil {
		return err
	}
	t.use(name)
	t.setToken(name, owner)
	t.supersede(replaced)
	for log, o := range changed {
		t.setOffset(name, log, o)
	}
	return nil
}

// repeated returns the logs in which a commit repeats what the group has, and need not be stored. It returns none
// once one of them needs its refresh. Otherwise each partition would keep a schedule, and cost a create, of its own.
func (s *Service) repeated(g *stored, commit map[fragment.LogID]Offset) (logs []fragment.LogID) {
	if g == nil {
		return nil
	}
	for log, o := range commit {
		old := g.offsets[log]
		age := time.Duration(o.Time-old.Time) * time.Microsecond
		old.Time = o.Time
		if old != o {
			continue
		}
		if age.Abs() >= cmp.Or(o.Retention, s.cfg.Retention)/refreshes {
			return nil
		}
		logs = append(logs, log)
	}
	return logs
}

// forgetEpochs prepares a group's offsets for its first members. Records have no leader epoch here, so a
// stored one was copied from another cluster. franz-go compares epochs before offsets, and would never
// commit beyond it.
func (t *table) forgetEpochs(name string) {
	for log, o := range t.groups[name].offsets {
		if o.Epoch != 0 {
			o.Epoch = 0
			t.setOffset(name, log, o)
		}
	}
}

// Committed is an offset, and the partition that it is about.
type Committed struct {
	Offset
	Topic     string // as Kafka clients know it
	TopicLog  string // the name on which permissions are checked
	Partition int32
}

// named leaves out the offsets in deleted logs.
func (s *Service) named(offsets []Offset) (all []Committed) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for _, o := range offsets {
			if l, ok := m.Log(o.Log); ok {
				log, partition := fsm.SplitPartition(l.Name)
				topic, _ := topics.NameOf(log) // the offset was committed under that name
				all = append(all, Committed{o, topic, log, int32(partition)})
			}
		}
	})
	return all
}

// Offsets returns all that a group has committed before the call, in no order. A caller that
// names a member and its epoch is checked as for a commit, if the group is incremental.
func (s *Service) Offsets(ctx context.Context, who Identity) ([]Committed, Unstable, error) {
	known := s.logsVersion()
	f, err := s.fetch(ctx, who)
	if err == nil {
		err = s.shards.Confirm(ctx) // so that no offset of a deleted topic is taken for one of its successor
	}
	if err == nil && s.logsVersion().highest != known.highest {
		f, err = s.fetch(ctx, who) // the first round may not have known that a topic is restored from the trash
	}
	return s.named(f.offsets), Unstable{s.shards.Log(ShardOf(who.Group)), f.open, s.named(f.pending)}, err
}

func (s *Service) fetch(ctx context.Context, who Identity) (fetched, error) {
	var read func() (fetched, error)
	err := s.inGroup(ctx, who.Group, func(c *coordinator, g *group) error {
		if g != nil && g.incremental && who.Member != "" && who.Generation >= 0 {
			if err := g.mayCommit(who); err != nil {
				return err
			}
		}
		read = start(ctx, c, false, func(t *table) (fetched, error) { return t.fetch(who.Group), nil })
		return nil
	})
	if err != nil {
		return fetched{}, err
	}
	return read()
}

func (g *stored) list() []Offset {
	if g == nil {
		return nil
	}
	return slices.AppendSeq(make([]Offset, 0, len(g.offsets)), maps.Values(g.offsets))
}

// reads returns the topics that members subscribe to. sure is false if there may be others.
func (g *group) reads() (topics map[string]bool, sure bool) {
	topics, sure = map[string]bool{}, g.protocolType == ConsumerType && g.state == Stable
	for _, m := range g.members {
		var names []string
		if g.incremental {
			names = m.Consumer.subscriptions()
		} else if names = subscribed(m.Protocols[0].Metadata); len(names) == 0 {
			sure = false
		}
		for _, name := range names {
			topics[name] = true
		}
	}
	return topics, sure
}

// DeleteOffsets removes a group's offsets in the partitions of topics. It leaves the topics that
// members subscribe to, and returns them. Errors: api.ErrNotFound; ErrActive if the members are
// not consumers.
func (s *Service) DeleteOffsets(ctx context.Context, name string, logs map[string][]fragment.LogID) (inUse map[string]bool, err error) {
	var stored func() (struct{}, error)
	err = s.inGroup(ctx, name, func(c *coordinator, g *group) error {
		active := g.hasMembers()
		if active && g.protocolType != ConsumerType {
			return ErrActive
		} else if active {
			inUse, _ = g.reads()
		}
		stored = start(ctx, c, true, func(t *table) (none struct{}, _ error) {
			g := t.groups[name]
			if g == nil && !active {
				return none, notFound(name)
			}
			for topic, partitions := range logs {
				t.supersede(func(p pendingOffset) bool {
					return p.group == name && !inUse[topic] && slices.Contains(partitions, p.Log)
				})
				for _, log := range partitions {
					if g != nil && !inUse[topic] && g.offsets[log].Log != 0 {
						t.use(name)
						t.setOffset(name, log, Offset{})
					}
				}
			}
			return none, nil
		})
		return nil
	})
	if err == nil {
		_, err = stored()
	}
	return inUse, err
}

// whileEmpty changes a group that has no members. A member that joins meanwhile sees the change.
func (s *Service) whileEmpty(ctx context.Context, name string, f func(*table) error) error {
	var stored func() (struct{}, error)
	err := s.inGroup(ctx, name, func(c *coordinator, g *group) error {
		if g.hasMembers() {
			return fmt.Errorf("%w: %q has %d; stop them first", ErrActive, name, len(g.members))
		}
		stored = start(ctx, c, true, func(t *table) (struct{}, error) { return struct{}{}, f(t) })
		return nil
	})
	if err == nil {
		_, err = stored()
	}
	return err
}

// Delete removes a group with its offsets. Errors: ErrActive, api.ErrNotFound.
func (s *Service) Delete(ctx context.Context, name string) error {
	err := s.remove(ctx, name)
	changelog.GroupDeleted(ctx, s.cfg.Logger, name, err)
	return err
}

// remove is Delete without the line in the node's log.
func (s *Service) remove(ctx context.Context, name string) error {
	return s.whileEmpty(ctx, name, func(t *table) error {
		if t.groups[name] == nil {
			return notFound(name)
		}
		t.remove(name)
		t.supersede(func(p pendingOffset) bool { return p.group == name })
		return nil
	})
}
