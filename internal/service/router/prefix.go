package router

import (
	"context"

	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// ReadPrefix implements api.PrefixReader. Every node serves it itself.
func (s *Router) ReadPrefix(ctx context.Context, r api.PrefixRequest) (api.PrefixStream, error) {
	return locally(ctx, s, func(l *wal.Service) (api.PrefixStream, error) {
		stream, err := s.openPrefix(ctx, l, r)
		if err != nil {
			return nil, err
		}
		if !readRenews(ctx) {
			return stream, nil
		}
		return renewingPrefixRead{PrefixStream: stream, release: s.alive.HoldPrefix(ctx, r.Prefix)}, nil
	})
}

func (s *Router) openPrefix(ctx context.Context, l *wal.Service, r api.PrefixRequest) (api.PrefixStream, error) {
	if err := l.Reads().AdmitPrefixRead(); err != nil {
		return nil, err
	}
	return l.Reads().ReadPrefix(ctx, r, s.incarnation, s.openRead)
}
