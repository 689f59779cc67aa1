package client

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Forks = (*Service)(nil)

func forksOf(c *conn) logv1.ForkServiceClient { return logv1.NewForkServiceClient(c.ClientConn) }

// Fork implements api.Forks.
func (s *Service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	hello, err := askLog(ctx, s.pool, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil {
		return api.LogInfo{}, err
	}
	if !hello.GetKnowsForks() {
		return api.LogInfo{}, fmt.Errorf("node %s runs version %s, which has no forks: %w", hello.GetNodeId(), hello.GetVersion(), &api.LevelError{Need: 3, Have: 1})
	}
	q := &logv1.ForkLogRequest{LogId: uint64(r.Source), Name: sendable(r.Name), AtLsn: uint64(r.At)}
	if r.Config != nil {
		q.Config = rpc.ConfigTo(*r.Config)
	}
	call := func() (*logv1.Log, error) {
		a, err := ask(ctx, s.pool, nonIdempotent, q, forksOf, logv1.ForkServiceClient.ForkLog)
		return a.GetLog(), err
	}
	if r.Config != nil && isNewerThanForks(*r.Config) {
		return s.withConfig(ctx, *r.Config, call)
	}
	return s.logOf(call())
}

// isNewerThanForks reports whether c has a setting that a node may not know, although it has forks.
func isNewerThanForks(c api.LogConfig) bool {
	return c.ContentType != "" || c.Encrypt || c.Compaction != api.Compaction{} || c.ProducerExpiry != 0
}
