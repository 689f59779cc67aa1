package groups

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// PositionsIn returns the groups that use a topic, as ListGroupsRequest.positions_in describes. It checks no permissions.
func (a *Admin) PositionsIn(ctx context.Context, topic string) (*logv1.ListGroupsResponse, error) {
	return a.list(ctx, &logv1.ListGroupsRequest{PositionsIn: topic})
}

// positionsIn is report for one topic. It asks no partition for its end.
func (s *Service) positionsIn(all []Description, topic string) (groups []*logv1.Group) {
	name, _ := topics.NameOf(topic) // a group that uses the topic has used that name
	logs := map[fragment.LogID]*fsm.Log{}
	for _, d := range all {
		var partitions map[fragment.LogID]*logv1.GroupPartition
		s.cfg.Meta.View(func(m *fsm.State) { partitions = d.partitions(m, logs) })
		t := &logv1.GroupTopic{Name: name}
		for log, p := range partitions {
			if of, _ := fsm.SplitPartition(logs[log].Name); of == topic {
				t.Partitions = append(t.Partitions, &logv1.GroupPartition{Partition: p.Partition, Offset: p.Offset, FirstOffset: p.FirstOffset})
			}
		}
		if len(t.Partitions) == 0 {
			continue
		}
		slices.SortFunc(t.Partitions, func(a, b *logv1.GroupPartition) int { return int(a.Partition - b.Partition) })
		groups = append(groups, &logv1.Group{Name: d.Name, Topics: []*logv1.GroupTopic{t}})
	}
	return groups
}
