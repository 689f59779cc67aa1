package node

import (
	"context"

	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Forks = (*service)(nil)

// Fork implements api.Forks.
func (s *service) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Fork(ctx, r) })
}
