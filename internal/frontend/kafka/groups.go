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

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/api"
)

// groupHandler serves the APIs of consumer groups and their offsets.
type groupHandler struct {
	groups       *groups.Service
	transactions *txncoordinator.Service // decides the offsets that transactions have sent
}

func (h *groupHandler) apis() []*endpoint {
	return []*endpoint{
		handle(0, 9, h.joinGroup),
		handle(0, 5, h.syncGroup),
		handle(0, 4, h.heartbeat),
		handle(0, 5, h.leaveGroup),
		handle(0, 1, h.consumerGroupHeartbeat),

		overlap(0, 9, h.offsetCommit),
		handle(0, 9, h.offsetFetch),
		handle(0, 0, h.offsetDelete),

		handle(0, 6, h.describeGroups),
		handle(0, 1, h.consumerGroupDescribe),
		handle(0, 5, h.listGroups),
		handle(0, 2, h.deleteGroups),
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

func (r *request) groupCode(err error) int16 { return r.code(r.ofGroupError(err)) }

// inGroup calls f if the caller may use the group. The error has its code.
func (r *request) inGroup(ctx context.Context, group string, f func(context.Context) error) error {
	err := r.call.AllowGroup(group)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		err = f(ctx)
	}
	return r.ofGroupError(err)
}

// waitInGroup calls f, which may wait for minutes, and cancels it when the caller may no longer use the group.
func (r *request) waitInGroup(ctx context.Context, group string, f func(context.Context) error) error {
	return r.call.While(ctx, func() error { return r.call.AllowGroup(group) }, f)
}

func orEmpty(s *string) string { return *cmp.Or(s, new("")) }

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// beginWait gives back the memory of a request that may wait for minutes, so that it holds up no
// Produce request. The caller has copied what it needs, and the limits of groups bound that.
func beginWait[Req any](r *request, req *Req) {
	*req = *new(Req)
	r.frame.Release()
	r.decoded.Release()
}

func (h *groupHandler) joinGroup(ctx context.Context, r *request, req *kmsg.JoinGroupRequest) (*kmsg.JoinGroupResponse, error) {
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
	err := r.waitInGroup(ctx, join.Group, func(ctx context.Context) (err error) {
		joined, err = h.groups.Join(ctx, join)
		return err
	})
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.ErrorCode = r.groupCode(err)
	resp.MemberID = cmp.Or(joined.ID, join.Member.ID)
	if err != nil {
		if version < 7 {
			resp.Protocol = new("")
		}
		return resp, nil
	}
	resp.Generation = joined.Number
	resp.ProtocolType = &joined.ProtocolType
	resp.Protocol = &joined.Protocol
	resp.LeaderID, resp.SkipAssignment = joined.Leader, joined.SkipAssignment
	for _, m := range joined.Members {
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: m.ID, InstanceID: orNull(m.Instance), ProtocolMetadata: m.Metadata(joined.Protocol)})
	}
	return resp, nil
}

func (h *groupHandler) syncGroup(ctx context.Context, r *request, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	sync := groups.SyncRequest{
		Identity:     groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)},
		ProtocolType: orEmpty(req.ProtocolType), Protocol: orEmpty(req.Protocol), Assignments: map[string][]byte{},
	}
	for _, a := range req.GroupAssignment {
		sync.Assignments[a.MemberID] = bytes.Clone(a.MemberAssignment)
	}
	beginWait(r, req)
	var synced groups.Synced
	err := r.waitInGroup(ctx, sync.Group, func(ctx context.Context) (err error) {
		synced, err = h.groups.Sync(ctx, sync)
		return err
	})
	return &kmsg.SyncGroupResponse{
		ErrorCode: r.groupCode(err), ProtocolType: orNull(synced.ProtocolType), Protocol: orNull(synced.Protocol), MemberAssignment: synced.Assignment,
	}, nil
}

func (h *groupHandler) heartbeat(ctx context.Context, r *request, req *kmsg.HeartbeatRequest) (*kmsg.HeartbeatResponse, error) {
	err := r.inGroup(ctx, req.Group, func(ctx context.Context) error {
		return h.groups.Heartbeat(ctx, groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)})
	})
	return &kmsg.HeartbeatResponse{ErrorCode: r.code(err)}, nil
}

func (h *groupHandler) leaveGroup(ctx context.Context, r *request, req *kmsg.LeaveGroupRequest) (*kmsg.LeaveGroupResponse, error) {
	if req.Version < 3 {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	var leaving []groups.Identity
	for _, m := range req.Members {
		leaving = append(leaving, groups.Identity{Member: m.MemberID, Instance: orEmpty(m.InstanceID)})
	}
	resp := kmsg.NewPtrLeaveGroupResponse()
	err := r.inGroup(ctx, req.Group, func(ctx context.Context) error {
		each, err := h.groups.Leave(ctx, req.Group, leaving)
		if err == nil && req.Version < 3 {
			return each[0]
		}
		for i, err := range each {
			m := req.Members[i]
			resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: r.groupCode(err)})
		}
		return err
	})
	resp.ErrorCode = r.code(err)
	return resp, nil
}
