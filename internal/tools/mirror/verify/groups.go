package verify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// groupCopy is a group in wpd.
type groupCopy struct {
	offsets map[source.Partition]source.Committed
	joined  bool            // it has had members in wpd
	own     map[string]bool // the topics in which it has committed or was reset in wpd
	err     error
}

// position is a group's offset in a partition in wpd.
type position struct {
	item   *Item
	offset int64
}

// ran reports whether the group has run in wpd, so that a mirror leaves its offsets in a topic alone.
func (c groupCopy) ran(topic string) bool { return c.joined || c.own[topic] }

func (r *run) sourceGroups(ctx context.Context) ([]*source.Group, error) {
	if r.NoGroups {
		return nil, nil
	}
	return r.Topics.Without(r.leftOut...).Groups(ctx, r.source)
}

func (r *run) readGroup(ctx context.Context, name string) groupCopy {
	answer, err := r.Admin.Groups().GetGroup(ctx, &logv1.GetGroupRequest{Name: name})
	if err != nil && !errors.Is(err, wpd.ErrNotFound) {
		return groupCopy{err: err}
	}
	g := answer.GetGroup()
	c := groupCopy{offsets: make(map[source.Partition]source.Committed), joined: g.GetProtocolType() != "" || g.GetMemberCount() > 0}
	for _, t := range g.GetTopics() {
		for _, p := range t.GetPartitions() {
			if p.Offset != nil {
				c.offsets[source.Partition{Topic: t.GetName(), Number: p.GetPartition()}] = source.Committed{Offset: p.GetOffset(), Metadata: string(p.GetMetadata())}
			}
		}
	}
	return c
}

// compareGroups reads each group in wpd between two reads of the source. An offset of a running
// consumer is in step if it lies between the two.
func (r *run) compareGroups(ctx context.Context, report *Report, before []*source.Group) error {
	topics := make(map[string]*topic)
	for _, t := range r.topics {
		topics[t.Name] = t
	}
	before = slices.DeleteFunc(before, func(g *source.Group) bool { return g.Share })
	copies := make([]groupCopy, len(before))
	for i, g := range before {
		copies[i] = r.readGroup(ctx, g.Name)
		own := r.ownTopics(ctx, g, copies[i], topics)
		copies[i].own = own
		for awaitsOffsets(g, copies[i], topics) && r.pause(ctx) {
			copies[i] = r.readGroup(ctx, g.Name)
			copies[i].own = own
		}
	}
	after, err := r.sourceGroups(ctx)
	if err != nil {
		return err
	}
	missing := r.missingStarts(ctx)
	for i, g := range before {
		latest := g
		if at, found := slices.BinarySearchFunc(after, g.Name, func(g *source.Group, name string) int { return cmp.Compare(g.Name, name) }); found {
			latest = after[at]
		}
		item := compareGroup(g, latest, copies[i], topics, missing)
		report.Groups = append(report.Groups, item)
		for p, committed := range copies[i].offsets {
			r.positions[p] = append(r.positions[p], position{item, committed.Offset})
		}
	}
	return nil
}

// ownTopics returns the topics in which wpd would refuse a mirror's offsets for a group. It asks only where the offsets
// differ. Without the permission group, wpd does not tell.
func (r *run) ownTopics(ctx context.Context, g *source.Group, c groupCopy, topics map[string]*topic) map[string]bool {
	own := make(map[string]bool)
	for p, want := range g.Offsets {
		_, asked := own[p.Topic]
		have, committed := c.offsets[p]
		same := committed && have == want
		if asked || same || c.joined || len(c.offsets) == 0 || topics[p.Topic] == nil {
			continue
		}
		_, err := r.Admin.Groups().ResetGroup(ctx, &logv1.ResetGroupRequest{
			Name: g.Name, Topics: []*logv1.TopicPartitions{{Topic: p.Topic}}, Mirrored: true, DryRun: true,
			To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: map[int32]*logv1.GivenOffset{0: {}}}},
		})
		own[p.Topic] = errors.Is(err, api.ErrForbidden)
	}
	return own
}

// offsetRange is the offsets [from, to).
type offsetRange struct{ from, to int64 }

// missingStarts returns the offsets before each copy's start that the source has. It asks the source again, because a
// mirror may have followed its trims meanwhile.
func (r *run) missingStarts(ctx context.Context) map[source.Partition]offsetRange {
	missing := make(map[source.Partition]offsetRange)
	var partitions []source.Partition
	for _, t := range r.topics {
		for _, p := range source.PartitionsOf(t.source)[:min(t.Partitions, len(t.partitions))] {
			b := r.bounds[p]
			if start := min(offsetOf(t.partitions[p.Number].GetFirstLsn()), b.End); start > b.Start {
				missing[p] = offsetRange{b.Start, start}
				partitions = append(partitions, p)
			}
		}
	}
	for p, now := range source.ListBounds(ctx, r.source, partitions) {
		missing[p] = offsetRange{max(missing[p].from, now.Start), missing[p].to}
	}
	return missing
}

// awaitsOffsets reports whether a running mirror would still raise an offset of the copy.
func awaitsOffsets(g *source.Group, c groupCopy, topics map[string]*topic) bool {
	if c.err != nil {
		return false
	}
	for p, want := range g.Offsets {
		have, committed := c.offsets[p]
		if t := topics[p.Topic]; t != nil && t.copy.GetImporting() && !c.ran(p.Topic) && (!committed || have.Offset < want.Offset) {
			return true
		}
	}
	return false
}

func compareGroup(before, after *source.Group, c groupCopy, topics map[string]*topic, missing map[source.Partition]offsetRange) *Item {
	item := &Item{Name: before.Name, Partitions: len(before.Offsets)}
	if err := cmp.Or(before.Err, after.Err); err != nil {
		item.add(Incomplete, nil, "not compared: at the source: %v", err)
		return item
	}
	if c.err != nil {
		item.add(Incomplete, nil, "not compared: in wpd: %v", c.err)
		return item
	}
	byName := func(a, b source.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	}
	for _, p := range slices.SortedFunc(maps.Keys(before.Offsets), byName) {
		first := before.Offsets[p]
		last, stillThere := after.Offsets[p]
		if !stillThere {
			last = first
		}
		have, committed := c.offsets[p]
		t := topics[p.Topic]
		const both = "%s: the offset is %d at the source, and %d in wpd"
		const ran = "; the group has run in wpd, so a mirror does not change it"
		unread := offsetRange{max(have.Offset, missing[p].from), missing[p].to}
		switch {
		case t == nil:
			item.add(Incomplete, &p.Number, "%s: not compared, because its topic is not", p.Topic)
		case !committed && c.ran(p.Topic):
			item.add(Different, &p.Number, "%s: the offset is %d at the source, and wpd has none"+ran, p.Topic, last.Offset)
		case !committed:
			item.add(t.behind(), &p.Number, "%s: the offset is %d at the source, and wpd has none", p.Topic, last.Offset)
		case unread.from < unread.to:
			item.add(Different, &p.Number, "%s: the group has not read offsets %d to %d, which the source has and wpd has trimmed", p.Topic, unread.from, unread.to-1)
		case have == first || have == last:
			item.Equal++
		case have.Offset > min(first.Offset, last.Offset) && have.Offset < max(first.Offset, last.Offset):
			item.add(EqualInPart, &p.Number, both+"; its consumer passed that offset during the comparison", p.Topic, last.Offset, have.Offset)
		case have.Offset == last.Offset && c.ran(p.Topic):
			item.add(EqualInPart, &p.Number, "%s: the offset %d has other metadata in wpd"+ran, p.Topic, have.Offset)
		case have.Offset == last.Offset || have.Offset == first.Offset:
			item.add(t.behind(), &p.Number, "%s: the offset %d has other metadata in wpd", p.Topic, have.Offset)
		case have.Offset < last.Offset && c.ran(p.Topic):
			item.add(Different, &p.Number, both+ran, p.Topic, last.Offset, have.Offset)
		case have.Offset < last.Offset:
			item.add(t.behind(), &p.Number, both, p.Topic, last.Offset, have.Offset)
		case c.ran(p.Topic) || !t.copy.GetImporting():
			item.add(EqualInPart, &p.Number, both+", where the group has gone on", p.Topic, last.Offset, have.Offset)
		default:
			item.add(Different, &p.Number, both+", so a consumer would skip records", p.Topic, last.Offset, have.Offset)
		}
	}
	return item
}
