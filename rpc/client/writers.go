package client

import (
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// CloseProducer implements logservice.Appends.
func (s *Service) CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error {
	q := &logv1.CloseProducerRequest{LogId: uint64(log), ProducerId: uint64(id), Epoch: uint64(epoch)}
	_, _, err := askWriter(ctx, s, log, 1, q, logv1.LogServiceClient.CloseProducer)
	return err
}

// ReleaseExclusive implements logservice.Appends. It is not repeated after a broken connection,
// because a second call might fence an exclusive writer that came after the first.
func (s *Service) ReleaseExclusive(ctx context.Context, log fragment.LogID) error {
	_, err := askLog(ctx, s.pool, nonIdempotent, &logv1.ReleaseExclusiveRequest{LogId: uint64(log)}, logv1.LogServiceClient.ReleaseExclusive)
	return err
}

// CloseLog implements logservice.Appends.
func (s *Service) CloseLog(ctx context.Context, log fragment.LogID, g fragment.Generation) (fragment.LSN, error) {
	q := &logv1.CloseLogRequest{LogId: uint64(log), Generation: uint64(g)}
	var a *logv1.CloseLogResponse
	doubt, err := s.pool.callDeduplicated(ctx, nil, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = c.log.CloseLog(ctx, q, opts...)
		return err
	})
	if doubt && err != nil && !errors.Is(err, api.ErrDeleted) {
		return 0, fmt.Errorf("%w: the log may be closed: %v", api.ErrUncertain, err)
	}
	return fragment.LSN(a.GetTailLsn()), err
}

// DeleteProducer implements logservice.Appends. It is not repeated after a broken connection,
// because a second call might delete a new producer of that name.
func (s *Service) DeleteProducer(ctx context.Context, log fragment.LogID, name string) error {
	if !utf8.ValidString(name) {
		return fmt.Errorf("%w: the producer's name %q is not UTF-8", api.ErrInvalid, name)
	}
	_, err := askLog(ctx, s.pool, nonIdempotent, &logv1.DeleteProducerRequest{LogId: uint64(log), Name: name}, logv1.LogServiceClient.DeleteProducer)
	return err
}
