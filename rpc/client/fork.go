package client

import (
	"context"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func forksOf(c *conn) logv1.ForkServiceClient { return logv1.NewForkServiceClient(c.ClientConn) }

// Fork implements logservice.Catalog.
func (s *Service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	q := &logv1.ForkLogRequest{LogId: uint64(r.Source), Name: sendable(r.Name), AtLsn: uint64(r.At)}
	if r.Config != nil {
		q.Config = rpc.ConfigTo(*r.Config)
	}
	a, err := ask(ctx, s.pool, nonIdempotent, q, forksOf, logv1.ForkServiceClient.ForkLog)
	return s.logOf(a.GetLog(), err)
}
