package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/groups"
	"github.com/wpd-io/wpd/wal/api"
)

// groupAPIs lists the APIs of consumer groups.
func (s *Server) groupAPIs() []*endpoint {
	return []*endpoint{
		handle(0, 9, s.joinGroup),
		handle(0, 5, s.syncGroup),
		handle(0, 4, s.heartbeat),
		handle(0, 5, s.leaveGroup),
		handle(0, 1, s.consumerGroupHeartbeat),

		overlap(0, 9, s.offsetCommit),
		handle(0, 9, s.offsetFetch),
		handle(0, 0, s.offsetDelete),

		handle(0, 6, s.describeGroups),
		handle(0, 1, s.consumerGroupDescribe),
		handle(0, 5, s.listGroups),
		handle(0, 2, s.deleteGroups),
	}
}

var groupCodes = map[error]*kerr.Error{
	groups.ErrName:             kerr.InvalidGroupID,
	groups.ErrSession:          kerr.InvalidSessionTimeout,
	groups.ErrProtocol:         kerr.InconsistentGroupProtocol,
	groups.ErrMemberIDRequired: kerr.MemberIDRequired,
	groups.ErrUnknownMember:    kerr.UnknownMemberID,
	groups.ErrFencedInstance:   kerr.FencedInstanceID,
	groups.ErrGeneration:       kerr.IllegalGeneration,
	groups.ErrRebalancing:      kerr.RebalanceInProgress,
	groups.ErrActive:           kerr.NonEmptyGroup,
	groups.ErrClassicOnly:      kerr.UnsupportedVersion, // franz-go then uses the classic protocol by itself
	groups.ErrHeartbeat:        kerr.InvalidRequest,
	groups.ErrPattern:          {Message: "INVALID_REGULAR_EXPRESSION", Code: 128},
	groups.ErrAssignor:         kerr.UnsupportedAssignor,
	groups.ErrInstanceInUse:    kerr.UnreleasedInstanceID,
	groups.ErrFencedEpoch:      kerr.FencedMemberEpoch,
	groups.ErrStaleEpoch:       kerr.StaleMemberEpoch,
	// After the other codes that ask for a retry, clients close the connection, and lose the heartbeat on it.
	groups.ErrStalled: kerr.CoordinatorLoadInProgress,
}

// ofGroupError gives an error about a group its code. Every call about groups can be repeated, so
// an uncertain outcome needs no code of its own.
func (r *request) ofGroupError(err error) error {
	if err == nil || errs.Has[*refusal](err) {
		return err
	}
	key, code := kmsg.Key(r.endpoint.key), kerr.CoordinatorNotAvailable
	switch {
	case errors.Is(err, api.ErrNotAllowed):
		code = kerr.GroupAuthorizationFailed
	case errors.Is(err, api.ErrNotFound):
		code = kerr.GroupIDNotFound
	case errors.Is(err, api.ErrMoved) && key != kmsg.ListGroups:
		code = kerr.NotCoordinator
	case errs.Has[*api.LimitError](err) && key == kmsg.OffsetCommit:
		code = kerr.InvalidCommitOffsetSize
	case errs.Has[*api.LimitError](err):
		code = kerr.GroupMaxSizeReached
	}
	for known, its := range groupCodes {
		if errors.Is(err, known) {
			code = its
		}
	}
	return &refusal{code, err.Error()}
}

func (s *Server) groupCode(r *request, err error) int16 { return s.code(r, r.ofGroupError(err)) }

// inGroup calls f if the caller may use the group, and returns the code of its error.
func (s *Server) inGroup(ctx context.Context, r *request, group string, f func(context.Context) error) int16 {
	return s.groupCode(r, r.inGroup(ctx, group, f))
}

// inGroup is Server.inGroup for a response that has room for the reason.
func (r *request) inGroup(ctx context.Context, group string, f func(context.Context) error) error {
	err := r.call.AllowGroup(group)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		err = f(ctx)
	}
	return r.ofGroupError(err)
}

func orEmpty(s *string) string { return *cmp.Or(s, new("")) }

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// groupCoordinator answers FindCoordinator for one group.
func (s *Server) groupCoordinator(ctx context.Context, r *request, group string) kmsg.FindCoordinatorResponseCoordinator {
	var log fragment.LogID
	err := r.call.AllowGroup(group)
	if err == nil {
		log, err = s.cfg.Groups.Locate(ctx, group)
	}
	return s.coordinatorAt(r, "group", group, log, err)
}

// coordinatorAt names the writer of a shard's log, unless there is an error.
func (s *Server) coordinatorAt(r *request, noun, key string, log fragment.LogID, err error) kmsg.FindCoordinatorResponseCoordinator {
	if err == nil {
		layout := s.cfg.Topics.Layout([]fragment.LogID{log})
		for _, b := range layout.Brokers {
			if b.ID == layout.Leaders[0] {
				host, port := hostPort(b.Addr)
				return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: b.ID, Host: host, Port: port}
			}
		}
		err = errors.New("the " + noun + "'s coordinator is a node that does not serve Kafka clients: give all nodes --kafka-listen")
		s.warn("cannot name a "+noun+"'s coordinator", noun, key, "err", err)
	}
	c := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
	c.ErrorCode, c.ErrorMessage = s.explain(r, r.ofGroupError(err))
	return c
}

// beginWait gives back the memory of a request that may wait for minutes, so that it holds up no
// Produce request. The caller has copied what it needs, and the limits of groups bound that.
func beginWait[Req any](r *request, req *Req) {
	*req = *new(Req)
	r.frame.Release()
	r.decoded.Release()
}

func (s *Server) joinGroup(ctx context.Context, r *request, req *kmsg.JoinGroupRequest) (*kmsg.JoinGroupResponse, error) {
	host, _, _ := net.SplitHostPort(r.peer()) // it stays empty for an address without a port
	join := groups.JoinRequest{Group: req.Group, Caller: r.call, ProtocolType: req.ProtocolType, TwoSteps: req.Version >= 4, CanSkip: req.Version >= 9, Member: groups.Member{
		ID: req.MemberID, Instance: orEmpty(req.InstanceID), Client: r.clientID, Host: host,
		Session: time.Duration(req.SessionTimeoutMillis) * time.Millisecond, Rebalance: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
	}}
	for _, p := range req.Protocols {
		join.Member.Protocols = append(join.Member.Protocols, groups.Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	version := req.Version
	beginWait(r, req)
	var joined groups.Joined
	err := r.call.AllowGroup(join.Group)
	if err == nil {
		joined, err = s.cfg.Groups.Join(ctx, join)
	}
	resp := kmsg.NewPtrJoinGroupResponse()
	if resp.ErrorCode, resp.MemberID = s.groupCode(r, err), cmp.Or(joined.ID, join.Member.ID); err != nil {
		if version < 7 {
			resp.Protocol = new("")
		}
		return resp, nil
	}
	resp.Generation, resp.ProtocolType, resp.Protocol = joined.Number, &joined.ProtocolType, &joined.Protocol
	resp.LeaderID, resp.SkipAssignment = joined.Leader, joined.SkipAssignment
	for _, m := range joined.Members {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: m.ID, InstanceID: orNull(m.Instance), ProtocolMetadata: m.Metadata(joined.Protocol)})
	}
	return resp, nil
}

func (s *Server) syncGroup(ctx context.Context, r *request, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	sync := groups.SyncRequest{
		Identity:     groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)},
		ProtocolType: orEmpty(req.ProtocolType), Protocol: orEmpty(req.Protocol), Assignments: map[string][]byte{},
	}
	for _, a := range req.GroupAssignment {
		sync.Assignments[a.MemberID] = bytes.Clone(a.MemberAssignment)
	}
	beginWait(r, req)
	var synced groups.Synced
	err := r.call.AllowGroup(sync.Group)
	if err == nil {
		synced, err = s.cfg.Groups.Sync(ctx, sync)
	}
	return &kmsg.SyncGroupResponse{
		ErrorCode: s.groupCode(r, err), ProtocolType: orNull(synced.ProtocolType), Protocol: orNull(synced.Protocol), MemberAssignment: synced.Assignment,
	}, nil
}

func (s *Server) heartbeat(ctx context.Context, r *request, req *kmsg.HeartbeatRequest) (*kmsg.HeartbeatResponse, error) {
	return &kmsg.HeartbeatResponse{ErrorCode: s.inGroup(ctx, r, req.Group, func(ctx context.Context) error {
		return s.cfg.Groups.Heartbeat(ctx, groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)})
	})}, nil
}

func (s *Server) leaveGroup(ctx context.Context, r *request, req *kmsg.LeaveGroupRequest) (*kmsg.LeaveGroupResponse, error) {
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	var leaving []groups.Identity
	for _, m := range req.Members {
		leaving = append(leaving, groups.Identity{Member: m.MemberID, Instance: orEmpty(m.InstanceID)})
	}
	resp := kmsg.NewPtrLeaveGroupResponse()
	resp.ErrorCode = s.inGroup(ctx, r, req.Group, func(ctx context.Context) error {
		each, err := s.cfg.Groups.Leave(ctx, req.Group, leaving)
		if err == nil && req.Version < 3 {
			return each[0]
		}
		for i, err := range each {
			m := req.Members[i]
			resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: s.groupCode(r, err)})
		}
		return err
	})
	return resp, nil
}
