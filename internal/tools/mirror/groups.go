package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	groupsPerRequest = 100
	// resendAfter is when offsets that have not changed are sent again, so that they do not expire in wpd.
	resendAfter = 5 * time.Minute
)

// GroupStatus is the last round of copying the groups' offsets.
type GroupStatus struct {
	Time   time.Time `json:"time,omitzero"` // when it began
	Copied []string  `json:"copied"`
	// Kept are the groups that have run in wpd, and so keep their own offsets.
	Kept   []LeftOut `json:"kept"`
	Failed []LeftOut `json:"failed"`
	// Running are the groups among Copied that have members at the source.
	Running []string `json:"running_at_source"`
	// NotMoved are the other groups that a promotion leaves as they are. Unknown says why they may be too few.
	NotMoved []LeftOut `json:"not_moved,omitempty"`
	Unknown  string    `json:"unknown,omitempty"`
}

// LeftOut is a group that has not got the source's offsets in a topic.
type LeftOut struct {
	Group  string `json:"group"`
	Topic  string `json:"topic,omitempty"` // empty: all
	Reason string `json:"reason"`
	// Behind says where a kept group's offsets are behind the source's. Only a promotion compares them.
	Behind string `json:"behind,omitempty"`
	err    error
}

// Err describes the first group that has failed; nil if none has.
func (s GroupStatus) Err() error {
	if len(s.Failed) == 0 {
		return nil
	}
	first := s.Failed[0]
	return fmt.Errorf("%w: %q, of %d in all: %w", ErrGroups, first.Group, countGroups(s.Failed), first.err)
}

// groupMode says how offsets are copied.
type groupMode int

const (
	// copyWhileImporting is refused by a promoted topic, so a follower's older offsets cannot replace a promotion's.
	copyWhileImporting groupMode = iota
	// copyForPromotion also fails for a group that has offsets in an open transaction, and compares the kept groups.
	copyForPromotion
)

// groupCopier copies the offsets of all groups in the mirrored topics. One round runs at a time.
type groupCopier struct {
	m    *Mirror
	sent map[groupTopic]sent // by the last round

	mu   sync.Mutex
	last GroupStatus
}

type groupTopic struct {
	group, topic string
	copyID       uint64
}

func (a groupTopic) compare(b groupTopic) int {
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.topic, b.topic))
}

// sent is one call to wpd.
type sent struct {
	sum    uint64 // of the offsets
	at     time.Time
	err    error
	behind string // as in LeftOut
}

// settled reports whether the same call would have the same outcome, unless the group has changed in wpd.
func (s sent) settled() bool { return s.err == nil || errors.Is(s.err, api.ErrForbidden) }

// round is one pass over the source's groups.
type round struct {
	*groupCopier
	mode     groupMode
	copies   map[string]*attachment
	previous map[groupTopic]sent
	own      ownGroups // only with previous

	mu      sync.Mutex
	results map[groupTopic]sent
}

func (c *groupCopier) status() GroupStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.last
	s.Copied = notNil(s.Copied)
	s.Kept = notNil(s.Kept)
	s.Failed = notNil(s.Failed)
	s.Running = notNil(s.Running)
	return s
}

// notNil makes an empty list [] in JSON.
func notNil[T any](list []T) []T { return append([]T{}, list...) }

func (c *groupCopier) keepCopying(ctx context.Context) {
	failing := false
	for retry.Sleep(ctx, c.m.cfg.Interval) == nil {
		err := c.copy(ctx, c.m.topicsIn(Copying), copyWhileImporting)
		if err != nil && !failing && ctx.Err() == nil {
			c.m.cfg.Logger.Warn("cannot copy the groups' offsets; trying again", "err", err)
		}
		failing = err != nil
	}
}

// copy makes one round. What happens to each group is in the status.
func (c *groupCopier) copy(ctx context.Context, topics []*topic, mode groupMode) error {
	if c.m.cfg.NoGroups || len(topics) == 0 {
		return nil
	}
	began := time.Now()
	r := &round{groupCopier: c, mode: mode, copies: make(map[string]*attachment), results: make(map[groupTopic]sent)}
	if mode == copyWhileImporting {
		r.previous = c.sent
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(r.previous)), sent.settled) {
		own, err := listOwnGroups(ctx, c.m.cfg.Admin, c.m.calls)
		if err != nil {
			return err
		}
		own.renewBy = began.Add(expiryRounds * c.m.cfg.Interval)
		r.own = own
	}
	for _, t := range topics {
		r.copies[t.name] = t.attachment()
	}
	running, err := r.listGroups(ctx)
	if err != nil {
		return &SourceError{fmt.Errorf("list the source's groups: %w", err)}
	}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(running)), groupsPerRequest) {
		if err := r.copyGroups(ctx, names); err != nil {
			return &SourceError{fmt.Errorf("read the offsets of the source's groups: %w", err)}
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	c.publish(began, r.results, running)
	return nil
}

// listGroups returns the source's groups, and whether each is known to have members.
func (r *round) listGroups(ctx context.Context) (map[string]bool, error) {
	response, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, r.m.source)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	running := make(map[string]bool)
	for _, g := range response.Groups {
		running[g.Group] = !slices.Contains([]string{"", "Empty", "Dead"}, g.GroupState)
	}
	return running, nil
}

func (r *round) copyGroups(ctx context.Context, names []string) error {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.RequireStable = r.mode == copyForPromotion
	for _, name := range names {
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = name
		request.Groups = append(request.Groups, g)
	}
	response, err := request.RequestWith(ctx, r.m.source)
	if err != nil {
		return err
	}
	var sending sync.WaitGroup
	for _, g := range response.Groups {
		err := kerr.ErrorForCode(g.ErrorCode)
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) { // that one has gone since, or is a share group
			r.note(groupTopic{group: g.Group}, sent{err: fmt.Errorf("read its offsets at the source: %w", err)})
		}
		for _, t := range g.Topics {
			if a := r.copies[t.Topic]; a != nil {
				sending.Go(func() { r.copyOffsets(ctx, groupTopic{g.Group, t.Topic, a.id()}, a, t.Partitions) })
			}
		}
	}
	sending.Wait()
	return nil
}

var sumSeed = maphash.MakeSeed()

func (r *round) copyOffsets(ctx context.Context, key groupTopic, a *attachment, committed []kmsg.OffsetFetchResponseGroupTopicPartition) {
	given := make(map[int32]*logv1.GivenOffset)
	var sum uint64
	for _, c := range committed {
		if err := kerr.ErrorForCode(c.ErrorCode); err != nil {
			r.note(key, sent{err: fmt.Errorf("read its offset in partition %d at the source: %w", c.Partition, err)})
			return
		}
		if c.Offset < 0 || c.Partition < 0 || int(c.Partition) >= len(a.partitions) {
			continue
		}
		// A consumer would reset an offset beyond the copy's end, and perhaps skip records. The metadata describe the
		// later position, so they are left out then.
		copied := a.partitions[c.Partition].progress.snapshot()
		if !copied.opened {
			return
		}
		end := copied.copied
		if r.m.cfg.DryRun { // the promotion would have completed the copy
			end = copied.end
		}
		o := &logv1.GivenOffset{Offset: min(c.Offset, end)}
		if c.Metadata != nil && o.Offset == c.Offset {
			o.Metadata = []byte(*c.Metadata)
		}
		given[c.Partition] = o
		sum += maphash.Bytes(sumSeed, fmt.Appendf(nil, "%d %d %s", c.Partition, o.Offset, o.Metadata))
	}
	if len(given) == 0 {
		return
	}
	last, known := r.previous[key]
	unchanged := known && last.sum == sum && time.Since(last.at) < resendAfter
	if unchanged && last.settled() && r.own.confirms(key, last) {
		r.note(key, last)
		return
	}
	result := sent{sum: sum, at: time.Now(), err: r.send(ctx, key, given)}
	if r.mode == copyForPromotion && errors.Is(result.err, api.ErrForbidden) {
		behind, err := r.compareKept(ctx, key, given)
		result.behind = behind
		result.err = cmp.Or(err, result.err)
	}
	r.note(key, result)
}

func (r *round) send(ctx context.Context, key groupTopic, given map[int32]*logv1.GivenOffset) error {
	if !utf8.ValidString(key.group) {
		return fmt.Errorf("%w: its name is not UTF-8", wpd.ErrInvalid)
	}
	return call(ctx, r.m.calls, func() error {
		_, err := r.m.cfg.Admin.Groups().ResetGroup(ctx, &logv1.ResetGroupRequest{
			Name:           key.group,
			Topics:         []*logv1.TopicPartitions{{Topic: key.topic}},
			To:             &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: given}},
			Mirrored:       true,
			DryRun:         r.m.cfg.DryRun,
			WhileImporting: r.mode == copyWhileImporting,
		})
		return err
	})
}

func (r *round) note(key groupTopic, s sent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.results[key] = s
}

// publish makes a round the last one. A follower logs the groups that are newly left out.
func (c *groupCopier) publish(began time.Time, results map[groupTopic]sent, running map[string]bool) {
	s := GroupStatus{Time: began}
	for _, key := range slices.SortedFunc(maps.Keys(results), groupTopic.compare) {
		err := results[key].err
		switch {
		case err == nil:
			s.Copied = append(s.Copied, key.group)
		case errors.Is(err, api.ErrForbidden):
			s.Kept = append(s.Kept, LeftOut{Group: key.group, Topic: key.topic, Reason: err.Error(), Behind: results[key].behind, err: err})
		default:
			s.Failed = append(s.Failed, LeftOut{Group: key.group, Topic: key.topic, Reason: err.Error(), err: err})
		}
		if err != nil && c.sent[key].err == nil && c.m.cfg.Follow {
			c.m.cfg.Logger.Warn("a group does not get the source's offsets", "group", key.group, "topic", key.topic, "err", err)
		}
	}
	s.Copied = slices.Compact(s.Copied)
	s.Running = slices.DeleteFunc(slices.Clone(s.Copied), func(name string) bool { return !running[name] })
	c.sent = results
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = s
}
