package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func (l *logService) CloseProducer(ctx context.Context, r *logv1.CloseProducerRequest) (*logv1.CloseProducerResponse, error) {
	err := l.logs().CloseProducer(ctx, fragment.LogID(r.GetLogId()), fragment.ProducerID(r.GetProducerId()), fragment.ProducerEpoch(r.GetEpoch()))
	return &logv1.CloseProducerResponse{}, err
}

func (l *logService) ReleaseExclusive(ctx context.Context, r *logv1.ReleaseExclusiveRequest) (*logv1.ReleaseExclusiveResponse, error) {
	return &logv1.ReleaseExclusiveResponse{}, l.logs().ReleaseExclusive(ctx, fragment.LogID(r.GetLogId()))
}

func (l *logService) CloseLog(ctx context.Context, r *logv1.CloseLogRequest) (*logv1.CloseLogResponse, error) {
	auth.From(ctx).Audit("close", true)
	tail, err := l.logs().CloseLog(ctx, fragment.LogID(r.GetLogId()), fragment.Generation(r.GetGeneration()))
	return &logv1.CloseLogResponse{TailLsn: uint64(tail)}, err
}

func (l *logService) DeleteProducer(ctx context.Context, r *logv1.DeleteProducerRequest) (*logv1.DeleteProducerResponse, error) {
	auth.From(ctx).Audit("name", r.GetName()) // a deletion can explain later duplicates
	return &logv1.DeleteProducerResponse{}, l.logs().DeleteProducer(ctx, fragment.LogID(r.GetLogId()), r.GetName())
}
