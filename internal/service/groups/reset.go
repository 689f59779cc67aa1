package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// seeksAtOnce bounds the partitions in which one reset looks for its position at a time.
const seeksAtOnce = 16

// ResetGroup implements logv1.GroupServiceServer.
func (a *Admin) ResetGroup(ctx context.Context, r *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error) {
	if err := a.s.shards.Writable(); err != nil {
		return nil, err
	}
	caller := auth.From(ctx)
	if !rpc.Forwarded(ctx) && !r.GetDryRun() {
		caller.Audit("group", r.GetName())
		caller.Audit("reset", fmt.Sprintf("%.1000v", r))
	}
	if !rpc.Forwarded(ctx) {
		r.Token = caller.Creator()
	}
	log, err := a.find(ctx, r.GetName(), caller.AllowGroup)
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		return nil, err
	}
	if _, err := startOf(r); err != nil {
		return nil, err
	}
	if r.GetPreviewed() != nil && !rpc.Forwarded(ctx) {
		if r.Topics, err = previewedTopics(r); err != nil {
			return nil, err
		}
	}
	if len(r.GetTopics()) == 0 {
		if r.Topics, err = a.topicsOf(ctx, r.GetName()); err != nil {
			return nil, err
		}
	}
	for _, t := range r.GetTopics() {
		name, err := topics.LogName(t.GetTopic())
		if err == nil {
			err = caller.Allow(auth.Read, name)
		}
		if err != nil {
			return nil, err
		}
	}
	if log == 0 { // no group of the shard has ever existed
		changes, _, err := a.s.planReset(ctx, r)
		if err != nil || r.GetDryRun() {
			return &logv1.ResetGroupResponse{Changes: changes}, err
		}
		if log, err = a.s.Locate(ctx, r.GetName()); err != nil {
			return nil, err
		}
	}
	return atCoordinator(ctx, a.s, log, r.GetDryRun(), r, Remote.ResetGroup, a.s.resetHere)
}

// topicsOf returns the topics in which a group has offsets.
func (a *Admin) topicsOf(ctx context.Context, name string) (all []*logv1.TopicPartitions, _ error) {
	g, err := a.get(ctx, name, false)
	if err != nil {
		return nil, err
	}
	for _, t := range g.GetTopics() {
		if log, _ := topics.LogName(t.GetName()); !auth.From(ctx).Sees(log) { // the error must not name it
			return nil, fmt.Errorf("%w: group %q reads topics on which the caller has no permission: name the topics to reset", api.ErrNotAllowed, name)
		}
		all = append(all, &logv1.TopicPartitions{Topic: t.GetName()})
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: group %q has no offsets: name the topics to reset", api.ErrInvalid, name)
	}
	return all, nil
}

// previewedTopics returns the partitions that a previewed reset changes.
func previewedTopics(r *logv1.ResetGroupRequest) (all []*logv1.TopicPartitions, _ error) {
	changes := r.GetPreviewed().GetChanges()
	if len(r.GetTopics()) > 0 || len(changes) == 0 || slices.ContainsFunc(changes, func(c *logv1.OffsetChange) bool { return c.To < 0 }) {
		return nil, fmt.Errorf("%w: a previewed reset takes the changes of a dry run, and no topics", api.ErrInvalid)
	}
	for i, c := range changes {
		if i == 0 || c.Topic != changes[i-1].Topic {
			all = append(all, &logv1.TopicPartitions{Topic: c.Topic})
		}
		last := all[len(all)-1]
		last.Partitions = append(last.Partitions, c.Partition)
	}
	return all, nil
}

func startOf(r *logv1.ResetGroupRequest) (api.ReadRequest, error) {
	if r.GetMirrored() && r.GetGiven() == nil {
		return api.ReadRequest{}, fmt.Errorf("%w: a mirror's reset needs given offsets", api.ErrInvalid)
	}
	switch to := r.GetTo().(type) {
	case *logv1.ResetGroupRequest_Earliest:
		return api.ReadRequest{From: api.FromEarliest}, nil
	case *logv1.ResetGroupRequest_Latest:
		return api.ReadRequest{From: api.FromTail}, nil
	case *logv1.ResetGroupRequest_TimeMicros:
		return api.ReadRequest{From: api.FromTime, Time: fragment.Micros(to.TimeMicros)}, nil
	case *logv1.ResetGroupRequest_Given:
		if len(r.GetTopics()) != 1 || len(r.GetTopics()[0].GetPartitions()) > 0 || len(to.Given.GetPartitions()) == 0 {
			return api.ReadRequest{}, fmt.Errorf("%w: a reset to given offsets needs at least one, and one topic without a list of partitions", api.ErrInvalid)
		}
		return api.ReadRequest{}, nil
	case *logv1.ResetGroupRequest_Previewed:
		return api.ReadRequest{From: api.FromLSN}, nil // each partition has its own
	case *logv1.ResetGroupRequest_Offset:
		if to.Offset >= 0 {
			return api.ReadRequest{From: api.FromLSN, Value: uint64(to.Offset) + 1}, nil
		}
	}
	return api.ReadRequest{}, fmt.Errorf("%w: a reset needs earliest, latest, a time, or an offset from 0", api.ErrInvalid)
}

// planReset returns a reset's changes without their From, and the offset for each.
func (s *Service) planReset(ctx context.Context, r *logv1.ResetGroupRequest) (changes []*logv1.OffsetChange, offsets []Offset, _ error) {
	start, err := startOf(r)
	if err == nil {
		err = s.shards.Confirm(ctx)
	}
	if err != nil {
		return nil, nil, err
	}
	seen := map[fragment.LogID]bool{}
	for _, asked := range r.GetTopics() {
		t, err := s.cfg.Topics.Find(ctx, asked.GetTopic())
		if err != nil {
			return nil, nil, err
		}
		if given := r.GetGiven(); given != nil {
			asked = &logv1.TopicPartitions{Partitions: slices.Sorted(maps.Keys(given.GetPartitions()))}
		}
		if i := slices.IndexFunc(asked.GetPartitions(), func(n int32) bool { return n < 0 || int(n) >= len(t.Partitions) }); i >= 0 {
			return nil, nil, fmt.Errorf("%w: partition %d of topic %q, which has %d", api.ErrNotFound, asked.GetPartitions()[i], t.Name, len(t.Partitions))
		}
		for n, p := range t.Partitions {
			wanted := len(asked.GetPartitions()) == 0 || slices.Contains(asked.GetPartitions(), int32(n))
			if wanted && !seen[p.Log] {
				c := &logv1.OffsetChange{Topic: t.Name, Partition: int32(n), LogId: uint64(p.Log)}
				changes = append(changes, c)
				seen[p.Log] = true
			}
		}
		if err := s.capacity().checkOffsets(len(changes) * offsetBytes); err != nil {
			return nil, nil, err
		}
	}
	slices.SortFunc(changes, func(a, b *logv1.OffsetChange) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	previewed := r.GetPreviewed().GetChanges()
	if previewed != nil && !slices.EqualFunc(changes, previewed, func(a, b *logv1.OffsetChange) bool { return a.LogId == b.LogId }) {
		return nil, nil, fmt.Errorf("%w: the partitions are not those of the preview, for example because a topic was created again: preview the reset again", api.ErrInvalid)
	}
	offsets = make([]Offset, len(changes))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(seeksAtOnce)
	for i, c := range changes {
		log, start := fragment.LogID(c.LogId), start
		if previewed != nil {
			start.Value = uint64(previewed[i].To) + 1
		}
		g.Go(func() (err error) {
			if o, ok := r.GetGiven().GetPartitions()[c.Partition]; ok {
				c.To = o.GetOffset()
				if c.To < 0 {
					return fmt.Errorf("%w: the offset for partition %d is negative", api.ErrInvalid, c.Partition)
				}
				offsets[i] = Offset{Log: log, Next: c.To, Metadata: string(o.GetMetadata())}
				if r.GetMirrored() {
					offsets[i].Epoch = epochMirrored
				}
				return CheckMetadata(offsets[i].Metadata)
			}
			if c.To, err = s.seek(ctx, log, start); err != nil {
				return fmt.Errorf("partition %d of topic %q: %w", c.Partition, c.Topic, err)
			}
			offsets[i] = Offset{Log: log, Next: c.To}
			return nil
		})
	}
	return changes, offsets, g.Wait()
}

func (s *Service) seek(ctx context.Context, log fragment.LogID, start api.ReadRequest) (offset int64, _ error) {
	start.Log = log
	start.Level = api.Level{Linearizable: true}
	stream, err := s.cfg.Logs.Read(ctx, start)
	if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
		return 0, fmt.Errorf("%w: offset %d is trimmed; the first one left is %d", api.ErrInvalid, start.Value-1, trimmed.First-1)
	}
	if beyond, ok := errors.AsType[*api.BeyondTailError](err); ok {
		return 0, fmt.Errorf("%w: offset %d is beyond the end, which is %d", api.ErrInvalid, start.Value-1, beyond.Tail-1)
	}
	if err != nil {
		return 0, err
	}
	return int64(stream.Position()) - 1, stream.Close()
}

func (s *Service) resetHere(ctx context.Context, r *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error) {
	changes, offsets, err := s.planReset(ctx, r)
	if err == nil && !r.GetDryRun() {
		err = s.recordEmpty(ctx, offsets)
	}
	if err != nil {
		return nil, err
	}
	err = s.whileEmpty(ctx, r.GetName(), func(t *table) error {
		if err := s.checkMirrored(t, r, offsets); err != nil {
			return err
		}
		for i, c := range changes {
			if c.From = nil; t.groups[r.GetName()] == nil {
				continue
			}
			if old, ok := t.groups[r.GetName()].offsets[offsets[i].Log]; ok {
				c.From = &old.Next
			}
		}
		for i, p := range r.GetPreviewed().GetChanges() {
			if c := changes[i]; (c.From == nil) != (p.From == nil) || c.GetFrom() != p.GetFrom() {
				return fmt.Errorf("%w: the offset in partition %d of topic %q has changed since the preview: preview the reset again", api.ErrInvalid, c.Partition, c.Topic)
			}
		}
		if r.GetDryRun() {
			return nil
		}
		return s.commit(t, r.GetName(), r.GetToken(), offsets)
	})
	if err != nil {
		return nil, err // the round may still use changes
	}
	return &logv1.ResetGroupResponse{Changes: changes}, nil
}
