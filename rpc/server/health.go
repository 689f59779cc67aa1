package server

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc"
)

const (
	healthWatchEvery = time.Second
	healthReasonMax  = 1 << 10 // bytes
)

// healthService is gRPC's health service, brought up to date by Config.Health. It asks only
// while a client does, so that an idle node does not pay for its requests to the bucket.
type healthService struct {
	*health.Server
	s *Server
}

// refresh sets the status, and returns why the node does not serve.
func (h healthService) refresh(ctx context.Context) error {
	if h.s.cfg.Health == nil {
		return nil
	}
	starting := h.s.starting.Load()
	err := h.s.cfg.Health(ctx)
	switch {
	case starting || ctx.Err() != nil: // a cancelled check says nothing about the node
	case err != nil:
		h.s.setHealth(healthv1.HealthCheckResponse_NOT_SERVING)
	default:
		h.s.setHealth(healthv1.HealthCheckResponse_SERVING)
	}
	return err
}

// Check implements healthv1.HealthServer.
func (h healthService) Check(ctx context.Context, r *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	why := h.refresh(ctx)
	answer, err := h.Server.Check(ctx, r)
	if err != nil || why == nil {
		return answer, err
	}
	reason := strings.ReplaceAll(why.Error(), "\n", "; ")
	err = grpc.SetTrailer(ctx, metadata.Pairs(rpc.MetadataHealth, reason[:min(len(reason), healthReasonMax)]))
	return &healthv1.HealthCheckResponse{Status: healthv1.HealthCheckResponse_NOT_SERVING}, err
}

// List implements healthv1.HealthServer.
func (h healthService) List(ctx context.Context, r *healthv1.HealthListRequest) (*healthv1.HealthListResponse, error) {
	_ = h.refresh(ctx) // the result is in the statuses
	return h.Server.List(ctx, r)
}

// Watch implements healthv1.HealthServer.
func (h healthService) Watch(r *healthv1.HealthCheckRequest, stream healthv1.Health_WatchServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	var refreshing sync.WaitGroup
	defer refreshing.Wait()
	defer cancel()
	_ = h.refresh(ctx) // the result is in the status
	refreshing.Go(func() {
		for retry.Sleep(ctx, healthWatchEvery) == nil {
			_ = h.refresh(ctx)
		}
	})
	return h.Server.Watch(r, stream)
}
