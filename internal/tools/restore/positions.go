package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

// Groups is the cluster's consumer groups, as package client has them.
type Groups interface {
	GetGroup(context.Context, *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error)
	ResetGroup(context.Context, *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error)
}

// bringPositions gives the consumers that were asked for their positions in the backup. It changes no position
// that the cluster has. It comes after the entries, so that no consumer finds its position beyond the tail.
func (r *restore) bringPositions(ctx context.Context) error {
	r.report.Groups = []string{}
	r.report.Cursors = 0
	r.report.Subscriptions = 0
	r.report.LeftOut = []LeftOut{}
	partitionOf := make(map[fragment.LogID]int, len(r.logs))
	for p, l := range r.logs {
		partitionOf[l.ID] = p
	}
	if r.Groups != nil {
		if err := r.bringGroups(ctx, partitionOf); err != nil {
			return err
		}
	}
	if !r.Cursors {
		return nil
	}
	if err := r.bringCursors(ctx, partitionOf); err != nil {
		return err
	}
	return r.bringSubscriptions(ctx, partitionOf)
}

// noteUnasked names the consumers that have positions in the backup, and that the restore was not asked to
// bring. The restore needs nothing else of their tables, so it goes on if they cannot be read.
func (r *restore) noteUnasked(ctx context.Context) {
	restored := make(map[fragment.LogID]bool, len(r.logs))
	for _, l := range r.logs {
		restored[l.ID] = true
	}
	strict := *r
	strict.SkipLost = false // or the report would count a loss in a table
	note := func(kind, flag string, read func(found func(log fragment.LogID, name string)) error) {
		names := make(map[string]bool)
		err := read(func(log fragment.LogID, name string) {
			if restored[log] {
				names[strconv.Quote(name)] = true
			}
		})
		switch {
		case err != nil:
			r.note("the backup may have %s of %s, which are left out without --%s; it cannot tell: %v", kind, r.origin.name, flag, err)
		case len(names) > 0:
			r.note("the backup has %s of %s, which are left out: %s; to get them, run the same command with --%s",
				kind, r.origin.name, someOf(slices.Sorted(maps.Keys(names))), flag)
		}
	}
	if r.Groups == nil {
		note("groups", "groups", func(found func(fragment.LogID, string)) error {
			if err := strict.loadDecisions(ctx); err != nil {
				return err
			}
			return groups.BackedUp(ctx, tables{&strict, "groups"}, strict.decisions, func(group string, o groups.Offset) {
				if o.Next >= 0 {
					found(o.Log, group)
				}
			})
		})
	}
	if !r.Cursors {
		note("cursors", "cursors", func(found func(fragment.LogID, string)) error {
			return cursors.BackedUp(ctx, tables{&strict, "cursors"}, func(log fragment.LogID, c api.Cursor) { found(log, c.Name) })
		})
		note("subscriptions", "cursors", func(found func(fragment.LogID, string)) error {
			return strict.eachSubscription(ctx, func(log fragment.LogID, s subscription) { found(log, s.name) })
		})
	}
}

// leftOut is why a consumer does not get its position. It does not end the restore.
type leftOut string

func (e leftOut) Error() string { return string(e) }

// reasonOf returns why an error leaves one consumer out; "" if it concerns the whole restore, or is nil.
func reasonOf(err error) string {
	if errs.Has[leftOut](err) || errs.Has[*api.LimitError](err) || errors.Is(err, api.ErrNotAllowed) {
		return err.Error()
	}
	return ""
}

// groupOffsets are those of one group, by partition.
type groupOffsets map[int32]*logv1.GivenOffset

func (r *restore) bringGroups(ctx context.Context, partitionOf map[fragment.LogID]int) error {
	if err := r.loadDecisions(ctx); err != nil {
		return err
	}
	all := make(map[string]groupOffsets)
	err := groups.BackedUp(ctx, tables{r, "groups"}, r.decisions, func(group string, o groups.Offset) {
		p, restored := partitionOf[o.Log]
		if !restored || o.Next < 0 {
			return
		}
		given := &logv1.GivenOffset{Offset: o.Next, Metadata: []byte(o.Metadata)}
		if end := int64(r.logs[p].End) - 1; o.Next > end { // the backup is not of one moment
			given = &logv1.GivenOffset{Offset: end} // without the metadata, which describe the later position
			r.noteLowered("group", group)
		}
		if all[group] == nil {
			all[group] = make(groupOffsets)
		}
		all[group][int32(p)] = given
	})
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		err := retries.Import.Call(ctx, func() error { return r.bringGroup(ctx, name, all[name]) })
		switch reason := reasonOf(err); {
		case reason != "":
			r.report.LeftOut = append(r.report.LeftOut, LeftOut{Kind: "group", Name: name, Log: r.As, Reason: reason})
		case err != nil:
			return fmt.Errorf("restore the offsets of group %q: %w", name, err)
		default:
			r.report.Groups = append(r.report.Groups, name)
		}
	}
	return nil
}

func (r *restore) noteLowered(kind, name string) {
	note := fmt.Sprintf("%s %q had read beyond what the backup holds, and is set back to the end", kind, name)
	if !slices.Contains(r.report.Notes, note) {
		r.report.Notes = append(r.report.Notes, note)
	}
}

const errRunning leftOut = "it has members; stop them, and run the restore again"

func (r *restore) bringGroup(ctx context.Context, name string, offsets groupOffsets) error {
	topic, named := topics.NameOf(r.As)
	if !named {
		return leftOut("Kafka has no name for this log")
	}
	answer, err := r.Groups.GetGroup(ctx, &logv1.GetGroupRequest{Name: name})
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		return err
	}
	switch have := offsetsIn(answer.GetGroup(), topic); {
	case maps.EqualFunc(have, offsets, func(a, b *logv1.GivenOffset) bool { return a.Offset == b.Offset }):
		return nil // an earlier attempt has set them
	case len(have) > 0:
		return leftOut("it has other offsets in the topic already")
	case answer.GetGroup().GetMemberCount() > 0:
		return errRunning
	case r.DryRun:
		return r.checkGroupAllowed(ctx, name)
	}
	_, err = r.Groups.ResetGroup(ctx, &logv1.ResetGroupRequest{
		Name:   name,
		Topics: []*logv1.TopicPartitions{{Topic: topic}},
		To:     &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: offsets}},
	})
	if errors.Is(err, api.ErrForbidden) { // a member has joined since
		return errRunning
	}
	return err
}

// offsetsIn returns what a group, which may be nil, has committed in a topic.
func offsetsIn(g *logv1.Group, topic string) groupOffsets {
	offsets := make(groupOffsets)
	for _, t := range g.GetTopics() {
		for _, p := range t.GetPartitions() {
			if t.GetName() == topic && p.Offset != nil {
				offsets[p.GetPartition()] = &logv1.GivenOffset{Offset: p.GetOffset()}
			}
		}
	}
	return offsets
}

// consumer is a cursor or a subscription of one partition.
type consumer struct {
	name  string
	bring func(context.Context) error
}

// bringConsumers brings consumers of one kind, which are given by partition. It returns how many were not left out.
func (r *restore) bringConsumers(ctx context.Context, kind string, all [][]consumer) (brought int, _ error) {
	left := make([][]LeftOut, len(r.logs))
	err := r.eachPartition(ctx, func(ctx context.Context, p int) error {
		slices.SortFunc(all[p], func(a, b consumer) int { return strings.Compare(a.name, b.name) })
		for _, c := range all[p] {
			err := retries.Import.Call(ctx, func() error { return c.bring(ctx) })
			if reason := reasonOf(err); reason != "" {
				left[p] = append(left[p], LeftOut{Kind: kind, Name: c.name, Log: r.targetName(p), Reason: reason})
			} else if err != nil {
				return fmt.Errorf("restore %s %q of %s: %w", kind, c.name, r.targetName(p), err)
			}
		}
		return nil
	})
	for p := range all {
		brought += len(all[p]) - len(left[p])
		r.report.LeftOut = append(r.report.LeftOut, left[p]...)
	}
	return brought, err
}

func (r *restore) bringCursors(ctx context.Context, partitionOf map[fragment.LogID]int) error {
	all := make([][]consumer, len(r.logs))
	err := cursors.BackedUp(ctx, tables{r, "cursors"}, func(log fragment.LogID, c api.Cursor) {
		p, restored := partitionOf[log]
		if !restored {
			return
		}
		if end := r.logs[p].End; c.Next > end { // the backup is not of one moment
			c.Next = end
			r.noteLowered("cursor", c.Name)
		}
		all[p] = append(all[p], consumer{c.Name, func(ctx context.Context) error { return r.bringCursor(ctx, p, c) }})
	})
	if err != nil {
		return err
	}
	r.report.Cursors, err = r.bringConsumers(ctx, "cursor", all)
	return err
}

func (r *restore) bringCursor(ctx context.Context, p int, c api.Cursor) error {
	if first := r.logs[p].Start(); c.Next < first {
		return trimmedCursor(c.Next, first)
	}
	if r.targets == nil { // a dry run
		return r.checkCursorAllowed(ctx, c.Hold)
	}
	log := r.targets[p]
	have, err := log.Cursor(ctx, c.Name)
	missing := errors.Is(err, api.ErrNotFound)
	switch {
	case err != nil && !missing:
		return err
	case !missing && have.Next != c.Next:
		return leftOut(fmt.Sprintf("it exists already, at LSN %d", have.Next))
	case r.DryRun:
		return r.checkCursorAllowed(ctx, c.Hold && !have.Hold)
	case missing:
		have, err = log.SetCursor(ctx, c.Name, wpd.From(c.Next))
	}
	if err == nil && c.Hold && !have.Hold {
		_, err = log.HoldCursor(ctx, c.Name, true)
	}
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		return trimmedCursor(c.Next, trimmed.First)
	}
	return err
}

func trimmedCursor(next, first fragment.LSN) error {
	return leftOut(fmt.Sprintf("it was at LSN %d, and the entries before LSN %d are trimmed", next, first))
}
