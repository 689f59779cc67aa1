package client

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
)

func retentionOf(c *conn) logv1.RetentionServiceClient {
	return logv1.NewRetentionServiceClient(c.ClientConn)
}

// SetHold implements logservice.Retention.
func (s *Service) SetHold(ctx context.Context, log fragment.LogID, h api.Hold) (api.Hold, error) {
	a, err := ask(ctx, s.pool, overwriting, &logv1.SetHoldRequest{LogId: uint64(log), Hold: rpc.HoldTo(h)}, retentionOf, logv1.RetentionServiceClient.SetHold)
	return rpc.HoldFrom(a.GetHold()), err
}

// ReleaseHold implements logservice.Retention.
func (s *Service) ReleaseHold(ctx context.Context, log fragment.LogID, name string) error {
	_, err := ask(ctx, s.pool, nonIdempotent, &logv1.ReleaseHoldRequest{LogId: uint64(log), Name: name}, retentionOf, logv1.RetentionServiceClient.ReleaseHold)
	return err
}

// TrimByTime implements logservice.Retention.
func (s *Service) TrimByTime(ctx context.Context, r logservice.TrimByTime) (fragment.LSN, error) {
	q := &logv1.TrimLogByTimeRequest{LogId: uint64(r.Log), BeforeMicros: int64(r.Before), KeepInTrash: r.Keep}
	a, err := ask(ctx, s.pool, idempotent, q, retentionOf, logv1.RetentionServiceClient.TrimLogByTime)
	return fragment.LSN(a.GetFirstLsn()), err
}

// SetValueSpan implements logservice.Appends.
func (s *Service) SetValueSpan(ctx context.Context, x largevalue.Span) error {
	q := &logv1.SetValueSpanRequest{LogId: uint64(x.Log), Value: x.Value, FirstLsn: uint64(x.First), LastLsn: uint64(x.Last), Open: x.Open}
	_, err := ask(ctx, s.pool, idempotent, q, retentionOf, logv1.RetentionServiceClient.SetValueSpan)
	return err
}
