package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// CarryPositions makes a call at the node that writes a shard's log. If that is this node, it calls here.
func (s *Router) CarryPositions(ctx context.Context, log fragment.LogID, q *peerv1.CarryPositionsRequest,
	here func(context.Context, *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error),
) (a *peerv1.CarryPositionsResponse, _ error) {
	if _, err := s.AwaitLocal(ctx); err != nil {
		return nil, err
	}
	if s.single() {
		return here(ctx, q)
	}
	err := s.route(ctx, log, func(addr string) (err error) {
		if addr == "" {
			a, err = here(ctx, q)
			return err
		}
		return s.untilTakeover(ctx, log, addr, true, func(ctx context.Context) error {
			a, err = s.peers.CarryPositions(ctx, s.calleeAt(addr), q)
			return PeerError(err)
		})
	})
	return a, err
}
