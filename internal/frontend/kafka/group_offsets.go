package kafka

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// logsOf returns the function that finds the partitions of a topic that the caller may read.
func (r *request) logsOf(ctx context.Context, topic string) func(partition int32) (fragment.LogID, error) {
	t, refused := r.topic(ctx, auth.Read, topic)
	if refused != nil {
		switch codeOf(kmsg.Key(r.endpoint.key), refused) {
		case kerr.InvalidTopicException:
			refused = refuse(kerr.UnknownTopicOrPartition, "%v", refused)
		case kerr.RequestTimedOut:
			refused = refuse(kerr.CoordinatorNotAvailable, "%v", refused)
		}
	}
	return func(n int32) (fragment.LogID, error) {
		if refused != nil {
			return 0, refused
		}
		p, err := partitionOf(t, n)
		return p.Log, err
	}
}

// offsetOf relies on kmsg, which gives -1 to the fields that a version lacks.
func offsetOf(req *kmsg.OffsetCommitRequest, p kmsg.OffsetCommitRequestTopicPartition, log fragment.LogID) groups.Offset {
	const millisMax = math.MaxInt64 / int64(time.Millisecond) // 292 years
	o := groups.Offset{
		Log: log, Next: p.Offset, Metadata: orEmpty(p.Metadata),
		Epoch: uint32(max(p.LeaderEpoch, -1)) + 1, Time: fragment.Micros(min(max(p.Timestamp, 0), millisMax) * 1000),
	}
	if req.RetentionTimeMillis >= 0 {
		o.Retention = time.Duration(min(max(req.RetentionTimeMillis, 1), millisMax)) * time.Millisecond
	}
	return o
}

// offsetCommit lets a consumer's commits overlap. Otherwise one that commits after each poll would
// queue them faster than the bucket stores them, and its heartbeats would wait behind them.
func (h *groupHandler) offsetCommit(ctx context.Context, r *request, req *kmsg.OffsetCommitRequest) answer {
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	resp := kmsg.NewPtrOffsetCommitResponse()
	err := r.call.AllowGroup(req.Group)
	var offsets []groups.Offset
	var codes []*int16 // that the group decides
	for _, asked := range req.Topics {
		rt := kmsg.OffsetCommitResponseTopic{Topic: asked.Topic, Partitions: make([]kmsg.OffsetCommitResponseTopicPartition, len(asked.Partitions))}
		resp.Topics = append(resp.Topics, rt)
		logOf := func(int32) (fragment.LogID, error) { return 0, nil }
		if err == nil {
			logOf = r.logsOf(lookup, asked.Topic)
		}
		for i, p := range asked.Partitions {
			rp := &rt.Partitions[i]
			log, refused := logOf(p.Partition)
			if large := groups.CheckMetadata(orEmpty(p.Metadata)); large != nil && refused == nil {
				refused = refuse(kerr.OffsetMetadataTooLarge, "%v", large)
			}
			rp.Partition = p.Partition
			rp.ErrorCode = r.code(refused)
			if refused == nil {
				offsets = append(offsets, offsetOf(req, p, log))
				codes = append(codes, &rp.ErrorCode)
			}
		}
	}
	var wait func() error
	if err == nil {
		who := groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)}
		wait, err = h.groups.Commit(lookup, who, r.call.Creator(), offsets, lookupTimeout)
	}
	return func(context.Context) (kmsg.Response, error) {
		defer cancel()
		if err == nil {
			err = wait()
		}
		code := r.groupCode(err)
		for _, c := range codes {
			*c = code
		}
		return resp, nil
	}
}

func (h *groupHandler) offsetFetch(ctx context.Context, r *request, req *kmsg.OffsetFetchRequest) (*kmsg.OffsetFetchResponse, error) {
	if req.Version < 8 {
		g := kmsg.OffsetFetchRequestGroup{Group: req.Group}
		if req.Topics != nil {
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		}
		for _, t := range req.Topics {
			g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
		req.Groups = []kmsg.OffsetFetchRequestGroup{g}
	}
	resp := kmsg.NewPtrOffsetFetchResponse()
	resp.Groups = eachGroup(ctx, req.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group },
		func(ctx context.Context, asked kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
			return h.fetchOffsets(ctx, r, asked, req.Version, req.RequireStable)
		})
	size := 0
	for _, g := range resp.Groups {
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				size += elementBytes + len(*p.Metadata)
			}
		}
	}
	if req.Version < 8 {
		resp.ErrorCode = resp.Groups[0].ErrorCode
		for _, t := range resp.Groups[0].Topics {
			rt := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
			}
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return resp, takeMemory(r.conn.ctx, &r.response, size)
}

func (h *groupHandler) fetchOffsets(ctx context.Context, r *request, asked kmsg.OffsetFetchRequestGroup, version int16, stable bool) kmsg.OffsetFetchResponseGroup {
	var all []groups.Committed
	var unstable groups.Unstable
	out := kmsg.OffsetFetchResponseGroup{Group: asked.Group}
	err := r.call.AllowDescribeGroup(asked.Group)
	if err == nil {
		all, unstable, err = h.stableOffsets(ctx, groups.Identity{Group: asked.Group, Member: orEmpty(asked.MemberID), Generation: asked.MemberEpoch})
	}
	out.ErrorCode = r.groupCode(err)
	if out.ErrorCode != 0 && version >= 2 { // before that, only partitions have codes
		return out
	}
	if asked.Topics == nil {
		slices.SortFunc(all, func(a, b groups.Committed) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
		for _, c := range all {
			if !r.call.Sees(c.TopicLog) {
				continue
			}
			if n := len(asked.Topics); n == 0 || asked.Topics[n-1].Topic != c.Topic {
				asked.Topics = append(asked.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: c.Topic})
			}
			last := &asked.Topics[len(asked.Topics)-1]
			last.Partitions = append(last.Partitions, c.Partition)
		}
	}
	type partition struct {
		topic  string
		number int32
	}
	committed, answered := make(map[partition]groups.Offset, len(all)), map[partition]bool{}
	for _, c := range all {
		committed[partition{c.Topic, c.Partition}] = c.Offset
	}
	pending := map[partition]bool{}
	for _, c := range unstable.Offsets {
		pending[partition{c.Topic, c.Partition}] = stable
	}
	for _, t := range asked.Topics {
		code := out.ErrorCode
		rt := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		if log, err := topics.LogName(t.Topic); err == nil && code == 0 { // any other name has no offsets
			code = r.code(r.call.Allow(auth.Any, log))
		}
		for _, n := range t.Partitions {
			key := partition{t.Topic, n}
			if answered[key] { // or a small request could have a huge response
				continue
			}
			answered[key] = true
			code := code
			if code == 0 && pending[key] {
				code = kerr.UnstableOffsetCommit.Code
			}
			o, ok := committed[key]
			if !ok || code != 0 {
				o = groups.Offset{Next: -1}
			}
			rt.Partitions = append(rt.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: n, Offset: o.Next, LeaderEpoch: committedEpoch(o.Epoch), Metadata: &o.Metadata, ErrorCode: code})
		}
		out.Topics = append(out.Topics, rt)
	}
	return out
}

// stableOffsets is groups.Service.Offsets, after the decisions that are on their way to the group. So even
// a consumer that does not wait for stable offsets gets those of an acknowledged commit.
func (h *groupHandler) stableOffsets(ctx context.Context, who groups.Identity) ([]groups.Committed, groups.Unstable, error) {
	all, unstable, err := h.groups.Offsets(ctx, who)
	if err != nil || len(unstable.Transactions) == 0 {
		return all, unstable, err
	}
	if err := h.transactions.Resolve(ctx, unstable.Shard, unstable.Transactions); err != nil {
		return nil, unstable, fmt.Errorf("%w: ask about pending offsets: %v", api.ErrUnavailable, err)
	}
	return h.groups.Offsets(ctx, who)
}

func (h *groupHandler) offsetDelete(ctx context.Context, r *request, req *kmsg.OffsetDeleteRequest) (*kmsg.OffsetDeleteResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrOffsetDeleteResponse()
	var inUse map[string]bool
	err := r.audited("group", req.Group, func(call *auth.Call) (err error) {
		if err := call.AllowGroup(req.Group); err != nil {
			return err
		}
		logs := map[string][]fragment.LogID{}
		for _, asked := range req.Topics {
			rt := kmsg.OffsetDeleteResponseTopic{Topic: asked.Topic}
			logOf := r.logsOf(ctx, asked.Topic)
			for _, p := range asked.Partitions {
				log, err := logOf(p.Partition)
				rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: r.code(err)})
				if err == nil {
					logs[asked.Topic] = append(logs[asked.Topic], log)
				}
			}
			resp.Topics = append(resp.Topics, rt)
		}
		inUse, err = h.groups.DeleteOffsets(ctx, req.Group, logs)
		return err
	})
	if err != nil {
		return &kmsg.OffsetDeleteResponse{ErrorCode: r.groupCode(err)}, nil
	}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			if p.ErrorCode == 0 && inUse[t.Topic] {
				t.Partitions[i].ErrorCode = r.code(refuse(kerr.GroupSubscribedToTopic, "members of group %q subscribe to topic %q", req.Group, t.Topic))
			}
		}
	}
	return resp, nil
}

// committedEpoch returns the leader epoch of a stored offset. Some clients commit 0 when they know none. Fetched
// batches have -1, so a consumer that compares epochs before offsets would never commit beyond such an offset.
func committedEpoch(stored uint32) int32 {
	if epoch := int32(stored - 1); epoch > 0 {
		return epoch
	}
	return -1
}
