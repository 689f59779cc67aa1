package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// A promotion names every group that does not get the source's last offsets. A round of copying has only seen those that
// have offsets at the source. The search for the others never refuses a promotion, which may be an emergency's.

// unmovedTimeout bounds that search.
const unmovedTimeout = 30 * time.Second

var errCoordinatorDown = errors.New("a coordinator of wpd's groups does not answer")

// findUnmoved follows a round of copying.
func (p *promotion) findUnmoved(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, unmovedTimeout)
	defer cancel()
	pending := make(map[string]bool)
	for _, t := range p.pending {
		pending[t.name] = true
	}
	unmoved, err := groupsIn(ctx, p.cfg.Admin, p.calls, pending)
	reason := "the source shows no offsets of it, so it keeps those that it has in wpd"
	if p.cfg.NoGroups {
		reason = "--groups=false leaves it out"
		atSource, sourceErr := p.cfg.Topics.Groups(ctx, p.source)
		err = cmp.Or(err, sourceErr)
		for _, g := range atSource {
			err = cmp.Or(err, g.Err)
			for id := range g.Offsets {
				unmoved[groupTopic{group: g.Name, topic: id.Topic}] = pending[id.Topic]
			}
		}
	}
	for key := range p.groups.sent {
		key.copyID = 0
		delete(unmoved, key)
	}
	p.groups.mu.Lock()
	defer p.groups.mu.Unlock()
	p.groups.last.NotMoved = leftOut(unmoved, reason)
	p.groups.last.Unknown = unknownText(err)
}

// groupsIn returns wpd's groups that have offsets in some topics, as far as it can also with an error.
func groupsIn(ctx context.Context, admin *client.Admin, calls *semaphore.Weighted, topics map[string]bool) (map[groupTopic]bool, error) {
	found := make(map[groupTopic]bool)
	if len(topics) == 0 {
		return found, nil
	}
	own, err := listOwnGroups(ctx, admin, calls)
	for name, g := range own.byName {
		for _, t := range g.GetTopics() {
			if topics[t.GetName()] {
				found[groupTopic{group: name, topic: t.GetName()}] = true
			}
		}
	}
	if err == nil && !own.complete {
		err = errCoordinatorDown
	}
	return found, err
}

func leftOut(keys map[groupTopic]bool, reason string) (all []LeftOut) {
	for _, key := range slices.SortedFunc(maps.Keys(keys), groupTopic.compare) {
		if keys[key] {
			all = append(all, LeftOut{Group: key.group, Topic: key.topic, Reason: reason})
		}
	}
	return all
}

func unknownText(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("cannot tell whether other groups are not moved: %v", err)
}

// groupsWithoutSource names the groups of the copies that were not promoted before. It tells those that have not been
// getting the source's offsets, and so may be far behind, by the dry run of a mirror's reset.
func groupsWithoutSource(ctx context.Context, admin *client.Admin, copies []*logv1.Topic) GroupStatus {
	ctx, cancel := context.WithTimeout(ctx, unmovedTimeout)
	defer cancel()
	pending := make(map[string]bool)
	for _, t := range copies {
		pending[t.GetKafkaName()] = t.GetImporting()
	}
	found, listErr := groupsIn(ctx, admin, semaphore.NewWeighted(1), pending)
	all := leftOut(found, "without the source, it keeps the offsets that were copied last")
	var g errgroup.Group
	g.SetLimit(callsAtOnce)
	for i, group := range all {
		g.Go(func() error {
			_, all[i].err = admin.Groups().ResetGroup(ctx, &logv1.ResetGroupRequest{
				Name: group.Group, Topics: []*logv1.TopicPartitions{{Topic: group.Topic}}, Mirrored: true, DryRun: true,
				To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: map[int32]*logv1.GivenOffset{0: {}}}},
			})
			return nil
		})
	}
	_ = g.Wait() // each group has its own error
	s := new(groupCopier).status()
	s.Unknown = unknownText(listErr)
	for _, group := range all {
		switch {
		case errors.Is(group.err, api.ErrForbidden):
			group.Reason = group.err.Error()
			s.Kept = append(s.Kept, group)
			continue
		case group.err != nil:
			group.Reason = "without the source, it keeps the offsets that it has in wpd"
		}
		s.NotMoved = append(s.NotMoved, group)
	}
	return s
}
