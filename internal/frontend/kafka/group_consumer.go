package kafka

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/wal/api"
)

// These are the calls of the consumer protocol, KIP-848.

func (h *groupHandler) consumerGroupHeartbeat(ctx context.Context, r *request, req *kmsg.ConsumerGroupHeartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	host, _, _ := net.SplitHostPort(r.peer()) // it stays empty for an address without a port
	beat := groups.HeartbeatRequest{
		Identity: groups.Identity{Group: req.Group, Generation: req.MemberEpoch, Member: req.MemberID, Instance: orEmpty(req.InstanceID)},
		Caller:   r.call, Client: r.clientID, Host: host, Rebalance: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		Rack: req.RackID, Assignor: req.ServerAssignor, Pattern: req.SubscribedTopicRegex, Topics: req.SubscribedTopicNames,
	}
	if req.Topics != nil {
		beat.Owned = []groups.Partitions{}
	}
	for _, t := range req.Topics {
		beat.Owned = append(beat.Owned, groups.Partitions{ID: t.TopicID, Numbers: t.Partitions})
	}
	var got groups.HeartbeatResponse
	err := r.inGroup(ctx, req.Group, func(ctx context.Context) (err error) {
		empty := func(s *string) bool { return s != nil && *s == "" }
		lacksMemberID := req.Version >= 1 && req.MemberID == ""
		if lacksMemberID || empty(req.InstanceID) || empty(req.RackID) {
			return refuse(kerr.InvalidRequest, "the heartbeat has an empty member id, group.instance.id or client.rack")
		}
		for _, topic := range beat.Topics { // a name that no topic can have gets no partitions
			if err := allow(r.call, auth.Any, topic); errors.Is(err, api.ErrNotAllowed) {
				return refuse(kerr.TopicAuthorizationFailed, "%v", err)
			}
		}
		got, err = h.groups.ConsumerHeartbeat(ctx, beat)
		return err
	})
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = r.explain(err)
		return resp, nil
	}
	resp.MemberID = &got.Member
	resp.MemberEpoch = got.Epoch
	resp.HeartbeatIntervalMillis = int32(h.groups.Settings().Heartbeat.Milliseconds())
	if got.Assigned != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	}
	for _, some := range got.Assigned {
		resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: some.ID, Partitions: some.Numbers})
	}
	return resp, nil
}

func (h *groupHandler) consumerGroupDescribe(ctx context.Context, r *request, req *kmsg.ConsumerGroupDescribeRequest) (*kmsg.ConsumerGroupDescribeResponse, error) {
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	resp.Groups = eachGroup(ctx, req.Groups, itself, func(ctx context.Context, name string) kmsg.ConsumerGroupDescribeResponseGroup {
		out := kmsg.NewConsumerGroupDescribeResponseGroup()
		out.Group = name
		d, err := h.describeGroup(ctx, r, name, true)
		if errors.Is(err, api.ErrNotFound) {
			out.ErrorCode, out.ErrorMessage = kerr.GroupIDNotFound.Code, new(err.Error())
			return out
		}
		if err == nil {
			out.Members, err = h.describeConsumers(ctx, r, d.Members)
		}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = r.explain(r.ofGroupError(err))
			return out
		}
		out.State = string(d.State)
		out.Epoch = d.Number
		out.AssignmentEpoch = d.Number
		out.AssignorName = cmp.Or(d.Protocol, groups.DefaultAssignor)
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = groupOperations(r.call, name)
		}
		return out
	})
	size := 0
	for _, g := range resp.Groups {
		for _, m := range g.Members {
			size += elementBytes*(1+len(m.SubscribedTopics)) + len(orEmpty(m.SubscribedTopicRegex))
			for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
				size += elementBytes + 4*len(t.Partitions)
			}
		}
	}
	return resp, takeMemory(r.conn.ctx, &r.response, size)
}

// describeConsumers refuses a caller that may not know of an assigned topic, as Kafka does.
func (h *groupHandler) describeConsumers(ctx context.Context, r *request, members []groups.Member) (all []kmsg.ConsumerGroupDescribeResponseGroupMember, failed error) {
	assignment := func(logs []fragment.LogID) (a kmsg.Assignment) {
		byTopic, err := h.groups.ByTopic(ctx, logs)
		for _, some := range byTopic {
			if !r.call.Sees(some.TopicLog) {
				err = refuse(kerr.TopicAuthorizationFailed, "the group reads topics on which the caller has no permission")
			}
			a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: some.ID, Topic: some.Topic, Partitions: some.Numbers})
		}
		failed = cmp.Or(failed, err)
		return a
	}
	for _, m := range members {
		c := m.Consumer
		out := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: orNull(m.Instance), RackID: orNull(c.Rack), MemberEpoch: c.Epoch, ClientID: m.Client, ClientHost: "/" + m.Host,
			SubscribedTopics: c.Topics, SubscribedTopicRegex: orNull(c.Pattern), Assignment: assignment(c.Assigned), TargetAssignment: assignment(c.Target),
		}
		if failed != nil {
			return nil, failed
		}
		if c.Away {
			out.MemberEpoch = groups.EpochAway
		}
		if !m.Classic() {
			out.MemberType = 1
		}
		all = append(all, out)
	}
	return all, nil
}
