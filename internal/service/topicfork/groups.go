package topicfork

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// groupsMax bounds the groups of one call, whose offsets are read while commits are paused.
const groupsMax = 16

type groupCopy struct {
	from, to string
	offsets  []*logv1.GroupPartition
}

// checkGroups refuses the copies that would fail, before there is a fork, and notes those that are to be made.
func (c *call) checkGroups(ctx context.Context, fork string, r *logv1.ForkTopicRequest) error {
	if err := txn.Within("groups of a fork", len(r.GetGroups()), groupsMax); err != nil {
		return err
	}
	caller := auth.From(ctx)
	for i, g := range r.GetGroups() {
		if g.GetFrom() == "" || g.GetTo() == "" {
			return fmt.Errorf("%w: the copy of a group needs two names", api.ErrInvalid)
		}
		if slices.ContainsFunc(r.GetGroups()[:i], func(other *logv1.GroupCopy) bool { return other.GetTo() == g.GetTo() }) {
			return fmt.Errorf("%w: group %q would get offsets twice", api.ErrInvalid, g.GetTo())
		}
		if err := cmp.Or(caller.Allow(auth.Read, r.GetName()), caller.AllowGroup(g.GetFrom()), caller.AllowGroup(g.GetTo())); err != nil {
			return err
		}
		switch to, has, err := c.offsetsOf(ctx, g.GetTo(), fork); {
		case err != nil && !errors.Is(err, api.ErrNotFound):
			return err
		case len(has) > 0:
			c.warn("Group %q has offsets in the fork already, which stay as they are.", g.GetTo())
		case to.GetMemberCount() > 0:
			return fmt.Errorf("%w: group %q has members: stop them first, or choose another name", api.ErrForbidden, g.GetTo())
		default:
			c.groups = append(c.groups, &groupCopy{from: g.GetFrom(), to: g.GetTo()})
		}
	}
	return c.readOffsets(ctx)
}

// offsetsOf returns a group, and the partitions of a topic in which it has committed.
func (c *call) offsetsOf(ctx context.Context, group, topic string) (_ *logv1.Group, offsets []*logv1.GroupPartition, _ error) {
	a, err := c.Groups.GetGroup(ctx, &logv1.GetGroupRequest{Name: group})
	for _, t := range a.GetGroup().GetTopics() {
		if t.GetName() == topic {
			offsets = slices.DeleteFunc(t.Partitions, func(p *logv1.GroupPartition) bool { return p.Offset == nil })
		}
	}
	return a.GetGroup(), offsets, err
}

func (c *call) readOffsets(ctx context.Context) error {
	var all errgroup.Group
	for _, g := range c.groups {
		all.Go(func() (err error) {
			_, g.offsets, err = c.offsetsOf(ctx, g.from, c.source.Name)
			if err == nil && len(g.offsets) == 0 {
				return fmt.Errorf("%w: group %q has no offsets in topic %q", api.ErrInvalid, g.from, c.source.Name)
			}
			return err
		})
	}
	return all.Wait()
}

func (c *call) copyOffsets(ctx context.Context, fork *topics.Topic) error {
	for _, g := range c.groups {
		done := &logv1.CopiedGroup{From: g.from, To: g.to}
		given := map[int32]*logv1.GivenOffset{}
		for _, p := range g.offsets {
			n := p.GetPartition()
			if int(n) >= len(fork.Partitions) { // the source has grown since
				continue
			}
			o := &logv1.GivenOffset{Offset: p.GetOffset(), Metadata: p.GetMetadata()}
			if end := int64(c.answer.EndOffsets[n]); o.Offset > end {
				o = &logv1.GivenOffset{Offset: end} // without the metadata, which describe the later position
				done.Lowered = append(done.Lowered, uint32(n))
			}
			given[n] = o
		}
		_, err := c.Groups.ResetGroup(ctx, &logv1.ResetGroupRequest{
			Name: g.to, Topics: []*logv1.TopicPartitions{{Topic: fork.Name}}, To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: given}},
		})
		if err != nil {
			return fmt.Errorf("copy the offsets of group %q to %q: %w", g.from, g.to, err)
		}
		done.Partitions = uint32(len(given))
		if len(done.Lowered) > 0 {
			c.warn("Group %q has read beyond the end of the fork in %s, so %q starts at that end.", g.from, partitionsText(done.Lowered), g.to)
		}
		c.answer.Groups = append(c.answer.Groups, done)
	}
	return nil
}
