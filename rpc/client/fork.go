package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Fork implements logservice.Catalog.
func (s *Service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	q := &logv1.ForkLogRequest{LogId: uint64(r.Source), Name: sendable(r.Name), AtLsn: uint64(r.At)}
	if r.Config != nil {
		q.Config = rpc.ConfigTo(*r.Config)
	}
	var a *logv1.ForkLogResponse
	err := s.pool.callCreating(ctx, r.Config, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = logv1.NewForkServiceClient(c.ClientConn).ForkLog(ctx, q, opts...)
		return err
	})
	return s.logOf(a.GetLog(), err)
}
