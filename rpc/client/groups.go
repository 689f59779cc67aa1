package client

import (
	"context"

	"google.golang.org/grpc"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// groupBytesMax bounds a response of GroupService. The limits of groups keep it below that.
const groupBytesMax = 256 << 20

// Groups makes the calls of wpd.log.v1.GroupService.
type Groups struct{ pool hiddenPool }

// Groups returns the calls about consumer groups.
func (a *Admin) Groups() Groups { return Groups{a.pool} }

// Groups returns the calls about consumer groups.
func (s *Service) Groups() Groups { return Groups{s.pool} }

func askGroups[Q, A any](ctx context.Context, g Groups, k kind, q Q, f func(logv1.GroupServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	of := func(c *conn) logv1.GroupServiceClient { return logv1.NewGroupServiceClient(c.ClientConn) }
	return ask(ctx, poolOf(g.pool), k, q, of, func(c logv1.GroupServiceClient, ctx context.Context, q Q, opts ...grpc.CallOption) (A, error) {
		return f(c, ctx, q, append(opts, grpc.MaxCallRecvMsgSize(groupBytesMax))...)
	})
}

// ListGroups returns one page of groups.
func (g Groups) ListGroups(ctx context.Context, r *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error) {
	return askGroups(ctx, g, idempotent, r, logv1.GroupServiceClient.ListGroups)
}

// GetGroup returns a group. Errors: ErrNotFound, ErrInvalid.
func (g Groups) GetGroup(ctx context.Context, r *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error) {
	return askGroups(ctx, g, idempotent, r, logv1.GroupServiceClient.GetGroup)
}

// ResetGroup changes a group's offsets. Errors: ErrForbidden (it has members), ErrNotFound,
// ErrInvalid, *LimitError.
func (g Groups) ResetGroup(ctx context.Context, r *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error) {
	if r.GetDryRun() {
		return askGroups(ctx, g, idempotent, r, logv1.GroupServiceClient.ResetGroup)
	}
	return askGroups(ctx, g, nonIdempotent, r, logv1.GroupServiceClient.ResetGroup)
}

// DeleteGroup deletes a group. Errors: ErrForbidden (it has members), ErrNotFound, ErrInvalid.
func (g Groups) DeleteGroup(ctx context.Context, r *logv1.DeleteGroupRequest) (*logv1.DeleteGroupResponse, error) {
	return askGroups(ctx, g, nonIdempotent, r, logv1.GroupServiceClient.DeleteGroup)
}
