package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func (l *logService) CloseProducer(ctx context.Context, r *logv1.CloseProducerRequest) (*logv1.CloseProducerResponse, error) {
	err := l.logs().CloseProducer(ctx, fragment.LogID(r.GetLogId()), fragment.ProducerID(r.GetProducerId()), fragment.ProducerEpoch(r.GetEpoch()))
	return &logv1.CloseProducerResponse{}, err
}

func (l *logService) ReleaseExclusive(ctx context.Context, r *logv1.ReleaseExclusiveRequest) (*logv1.ReleaseExclusiveResponse, error) {
	return &logv1.ReleaseExclusiveResponse{}, l.logs().ReleaseExclusive(ctx, fragment.LogID(r.GetLogId()))
}
