package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func (l *logService) CloseProducer(ctx context.Context, r *logv1.CloseProducerRequest) (*logv1.CloseProducerResponse, error) {
	err := l.logs().CloseProducer(ctx, fragment.LogID(r.GetLogId()), fragment.ProducerID(r.GetProducerId()), fragment.ProducerEpoch(r.GetEpoch()))
	return &logv1.CloseProducerResponse{}, err
}

func (l *logService) ReleaseExclusive(ctx context.Context, r *logv1.ReleaseExclusiveRequest) (*logv1.ReleaseExclusiveResponse, error) {
	return &logv1.ReleaseExclusiveResponse{}, l.logs().ReleaseExclusive(ctx, fragment.LogID(r.GetLogId()))
}

func (l *logService) DeleteProducer(ctx context.Context, r *logv1.DeleteProducerRequest) (*logv1.DeleteProducerResponse, error) {
	auth.From(ctx).Audit("name", r.GetName()) // a deletion can explain later duplicates
	deleter := l.s.logs.deleter
	if deleter == nil {
		return nil, fmt.Errorf("%w: this service cannot delete a producer", api.ErrInvalid)
	}
	return &logv1.DeleteProducerResponse{}, deleter.DeleteProducer(ctx, fragment.LogID(r.GetLogId()), r.GetName())
}
