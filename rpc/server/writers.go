package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func (l *logService) CloseProducer(ctx context.Context, r *logv1.CloseProducerRequest) (*logv1.CloseProducerResponse, error) {
	w, ok := l.logs().(api.Writers)
	if !ok { // the producer expires when it is idle
		return &logv1.CloseProducerResponse{}, nil
	}
	err := w.CloseProducer(ctx, fragment.LogID(r.GetLogId()), fragment.ProducerID(r.GetProducerId()), fragment.ProducerEpoch(r.GetEpoch()))
	return &logv1.CloseProducerResponse{}, err
}

func (l *logService) ReleaseExclusive(ctx context.Context, r *logv1.ReleaseExclusiveRequest) (*logv1.ReleaseExclusiveResponse, error) {
	w, ok := l.logs().(api.Writers)
	if !ok {
		return nil, fmt.Errorf("%w: this service cannot release an exclusive log", api.ErrInvalid)
	}
	return &logv1.ReleaseExclusiveResponse{}, w.ReleaseExclusive(ctx, fragment.LogID(r.GetLogId()))
}
