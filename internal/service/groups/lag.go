package groups

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// tailPatience bounds the wait for the ends of partitions. One whose writer has died must not hold
// back the others.
const tailPatience = 3 * time.Second

// label returns a group's or a token's name in the metrics.
func (s *Service) label(group string) string {
	if s.cfg.HideNames {
		return fmt.Sprintf("@%08x", crc32.ChecksumIEEE([]byte(group)))
	}
	return group
}

// valid makes what a client has sent fit into a message.
func valid(text string) string { return strings.ToValidUTF8(text, "?") }

// report adds the partitions and their lag to descriptions.
func (s *Service) report(ctx context.Context, all []Description, level api.Level) []*logv1.Group {
	groups, partitions := make([]*logv1.Group, len(all)), make([]map[fragment.LogID]*logv1.GroupPartition, len(all))
	logs := map[fragment.LogID]*fsm.Log{}
	for i, d := range all {
		groups[i] = &logv1.Group{
			Name: d.Name, State: string(d.State), ProtocolType: valid(d.ProtocolType), Protocol: valid(d.Protocol), Generation: d.Number,
			MemberCount: uint32(len(d.Members)), Coordinator: s.cfg.Node, MetricsLabel: s.label(d.Name),
			Type: d.Type(), Bytes: uint64(d.bytes.offsets + d.bytes.members),
		}
		if d.token != "" {
			groups[i].Token, groups[i].TokenMetricsLabel = d.token, s.label(d.token)
		}
		if len(d.Members) == 0 {
			groups[i].ExpiresMicros = int64(s.expiry(d.used, d.offsets))
		}
		for _, m := range d.Members {
			groups[i].Members = append(groups[i].Members, &logv1.GroupMember{Id: valid(m.ID), InstanceId: valid(m.Instance), ClientId: m.Client, Host: m.Host})
		}
		s.cfg.Meta.View(func(m *fsm.State) { partitions[i] = d.partitions(m, logs) })
	}
	ctx, cancel := context.WithTimeout(ctx, tailPatience)
	defer cancel()
	tails, _ := s.shards.Tails(ctx, maps.Keys(logs), level) // Unanswered counts the missing ones
	for i, g := range groups {
		byName := map[string]*logv1.GroupTopic{}
		for log, p := range partitions[i] {
			name, _ := fsm.SplitPartition(logs[log].Name)
			name, _ = topics.NameOf(name) // a client has used that name
			if byName[name] == nil {
				byName[name] = &logv1.GroupTopic{Name: name}
			}
			addPartition(byName[name], p, tails[log])
		}
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			slices.SortFunc(byName[name].Partitions, func(a, b *logv1.GroupPartition) int { return int(a.Partition - b.Partition) })
			g.Topics = append(g.Topics, byName[name])
		}
	}
	return groups
}

// partitions returns those in which the group has an offset or an assignment, and adds their logs to logs.
func (d *Description) partitions(m *fsm.State, logs map[fragment.LogID]*fsm.Log) map[fragment.LogID]*logv1.GroupPartition {
	all := map[fragment.LogID]*logv1.GroupPartition{}
	of := func(l *fsm.Log) *logv1.GroupPartition {
		if all[l.ID] == nil {
			_, n := fsm.SplitPartition(l.Name)
			all[l.ID], logs[l.ID] = &logv1.GroupPartition{Partition: int32(n), FirstOffset: int64(l.Start()) - 1}, l
		}
		return all[l.ID]
	}
	for _, o := range d.offsets {
		if l, ok := m.Log(o.Log); ok && o.Next >= 0 {
			of(l).Offset, of(l).Metadata = &o.Next, []byte(o.Metadata)
		}
	}
	if d.ProtocolType != ConsumerType {
		return all
	}
	for i, member := range d.Members {
		if c := member.Consumer; c != nil {
			for _, log := range slices.Concat(c.Assigned, c.Revoking) {
				if l, ok := m.Log(log); ok {
					of(l).Member = new(uint32(i))
				}
			}
		}
		assigned(member.Assignment, func(topic string, n int32) {
			if name, err := topics.LogName(topic); err == nil {
				if l, ok := m.Partition(name, int(n)); ok {
					of(l).Member = new(uint32(i))
				}
			}
		})
	}
	return all
}

// addPartition takes a tail of 0 for an unknown one.
func addPartition(t *logv1.GroupTopic, p *logv1.GroupPartition, tail fragment.LSN) {
	t.Partitions = append(t.Partitions, p)
	if p.Offset != nil && p.GetOffset() < p.FirstOffset {
		t.Trimmed++
	}
	if tail == 0 {
		t.Unanswered++
		return
	}
	if p.EndOffset = new(int64(tail) - 1); p.Offset != nil {
		p.Lag = uint64(max(p.GetEndOffset()-p.GetOffset(), 0))
		t.Lag += p.Lag
	} else if p.GetEndOffset() > p.FirstOffset {
		t.Uncommitted++
	}
}
