package node

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Writers = (*service)(nil)

// CloseProducer implements api.Writers.
func (s *service) CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error {
	if identity, _ := s.n.ownerOf(log); identity == "" {
		return nil // no table would keep it, so the log is not placed for this
	}
	_, err := atWriter(ctx, s, log, true, func(ctx context.Context, l api.Service) (nothing, error) {
		return nothing{}, l.(api.Writers).CloseProducer(ctx, log, id, epoch)
	})
	return err
}

// ReleaseExclusive implements api.Writers.
func (s *service) ReleaseExclusive(ctx context.Context, log fragment.LogID) error {
	_, err := atWriter(ctx, s, log, false, func(ctx context.Context, l api.Service) (nothing, error) {
		return nothing{}, l.(api.Writers).ReleaseExclusive(ctx, log)
	})
	return err
}
