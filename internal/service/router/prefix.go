package router

import (
	"context"

	"github.com/wpd-io/wpd/internal/contract/prefixread"
	"github.com/wpd-io/wpd/wal"
)

// ReadPrefix implements prefixread.PrefixReader. Every node serves it itself.
func (s *Router) ReadPrefix(ctx context.Context, r prefixread.PrefixRequest) (prefixread.PrefixStream, error) {
	return locally(ctx, s, func(l *wal.Service) (prefixread.PrefixStream, error) {
		stream, err := l.Reads().ReadPrefix(ctx, r, s.incarnation, s.openRead)
		if err != nil {
			return nil, err
		}
		return renewingPrefixRead{PrefixStream: stream, release: s.alive.HoldPrefix(ctx, r.Prefix)}, nil
	})
}
