package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// fenceService is wpd.log.v1.FenceService.
type fenceService struct {
	logv1.UnimplementedFenceServiceServer
	s *Server
}

func (x *fenceService) CheckFences(ctx context.Context, r *logv1.CheckFencesRequest) (*logv1.CheckFencesResponse, error) {
	if n := len(r.GetClaims()); n > logservice.ClaimsMax {
		return nil, &api.LimitError{What: "claims of a call", Limit: logservice.ClaimsMax, Value: uint64(n)}
	}
	// A confirmation may wait for a leader or a take-over, and must not hold up the node's shutdown.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.s.drained, cancel)()

	failures := make([]error, len(r.GetClaims()))
	var allowed logservice.ClaimSubset
	for i, m := range r.GetClaims() {
		c := logservice.Claim{
			Log: fragment.LogID(m.GetLogId()), Generation: fragment.Generation(m.GetGeneration()),
			Producer: fragment.ProducerID(m.GetProducerId()), Epoch: fragment.ProducerEpoch(m.GetEpoch()),
		}
		failures[i] = x.allow(ctx, c.Log)
		if errors.Is(failures[i], api.ErrUnauthenticated) { // the client may have a newer token for the whole call
			return nil, failures[i]
		}
		if failures[i] == nil {
			allowed.Add(i, c)
		}
	}
	result, err := x.s.logs.CheckFences(ctx, allowed.Claims, r.GetConfirm())
	if x.s.drained.Err() != nil {
		return nil, fmt.Errorf("this node is about to stop: %w", api.ErrClosed)
	}
	if err != nil {
		return nil, err
	}
	allowed.Answer(failures, result, nil)

	response := &logv1.CheckFencesResponse{Incarnation: result.Incarnation}
	for i, err := range failures {
		if err != nil {
			response.Failures = append(response.Failures, &logv1.FenceFailure{Index: uint32(i), Error: rpc.ToError(err)})
		}
	}
	return response, nil
}

func (x *fenceService) allow(ctx context.Context, log fragment.LogID) error {
	if err := auth.From(ctx).AllowID(ctx, auth.Append, log); err != nil {
		return err
	}
	return x.s.visible(ctx, log)
}
