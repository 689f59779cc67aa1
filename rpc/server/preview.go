package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/topics"
)

// previewer is a preview.Service.
type previewer interface {
	ConfigureLog(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (*logv1.PreviewChangeResponse, error)
	ConfigureTopic(ctx context.Context, t *topics.Topic, change func(*topics.Config) error) (*logv1.PreviewChangeResponse, error)
	GrowTopic(ctx context.Context, t *topics.Topic, partitions int) (*logv1.PreviewChangeResponse, error)
	Trim(ctx context.Context, r logservice.Trim) (*logv1.PreviewChangeResponse, error)
	TrimByTime(ctx context.Context, r logservice.TrimByTime) (*logv1.PreviewChangeResponse, error)
	DeleteLog(ctx context.Context, log fragment.LogID, erase bool) (*logv1.PreviewChangeResponse, error)
	DeleteTopic(ctx context.Context, t *topics.Topic, erase bool) (*logv1.PreviewChangeResponse, error)
	// CheckWritable returns the error with which the node refuses every change, if it does.
	CheckWritable() error
}

// previewService is wpd.log.v1.PreviewService.
type previewService struct {
	logv1.UnimplementedPreviewServiceServer
	logs     *logService
	topics   *topicService
	previews previewer
}

// PreviewChange checks that the caller may know of the log or topic. The previewer checks the permission for the change.
func (s *previewService) PreviewChange(ctx context.Context, r *logv1.PreviewChangeRequest) (answer *logv1.PreviewChangeResponse, err error) {
	request := changeIn(r)
	_, onlyPermission := request.(*logv1.NeededPermission)
	// Without the bucket, the answer would be that nothing is known. Another node can count what the change removes.
	if leave := s.logs.s.logs.Withdrawal().ReadFailure(); leave != nil && !onlyPermission {
		return nil, leave
	}
	switch change := request.(type) {
	case *logv1.NeededPermission:
		answer = new(logv1.PreviewChangeResponse)
		err = s.previewPermission(ctx, change)
	case interface{ GetLogId() uint64 }:
		log := fragment.LogID(change.GetLogId())
		if err := auth.From(ctx).AllowID(ctx, auth.Any, log); err != nil {
			return nil, err
		}
		if err := s.logs.s.visible(ctx, log); err != nil {
			return nil, err
		}
		answer, err = s.previewLog(ctx, log, r)
	case interface{ GetName() string }:
		if err := auth.From(ctx).Allow(auth.Any, change.GetName()); err != nil {
			return nil, err
		}
		answer, err = s.previewTopic(ctx, change.GetName(), r)
	default:
		return nil, fmt.Errorf("%w: the request has no change that this node knows", api.ErrInvalid)
	}
	undecided := errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrClosed) || errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil
	if err == nil || undecided {
		return answer, err
	}
	return &logv1.PreviewChangeResponse{Refusal: rpc.ToError(err)}, nil
}

// previewPermission stands for a change that has no preview of its own.
func (s *previewService) previewPermission(ctx context.Context, need *logv1.NeededPermission) error {
	if err := auth.From(ctx).WouldAllowNamed(need.GetPermission(), need.GetOn()); err != nil {
		return err
	}
	return s.previews.CheckWritable()
}

// changeIn returns the request of the other call; nil if there is none.
func changeIn(r *logv1.PreviewChangeRequest) any {
	m := r.ProtoReflect()
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName("change"))
	if field == nil {
		return nil
	}
	return m.Get(field).Message().Interface()
}

func (s *previewService) previewLog(ctx context.Context, log fragment.LogID, r *logv1.PreviewChangeRequest) (*logv1.PreviewChangeResponse, error) {
	switch {
	case r.GetTrimLog() != nil:
		return s.previews.Trim(ctx, trimFrom(r.GetTrimLog()))
	case r.GetTrimLogByTime() != nil:
		return s.previews.TrimByTime(ctx, trimByTimeFrom(r.GetTrimLogByTime()))
	case r.GetDeleteLog() != nil:
		return s.previews.DeleteLog(ctx, log, r.GetDeleteLog().GetErase())
	}
	config, err := s.logs.keepRetention(ctx, r.GetConfigureLog())
	if err != nil {
		return nil, err
	}
	return s.previews.ConfigureLog(ctx, log, r.GetConfigureLog().GetConfigVersion(), config)
}

func (s *previewService) previewTopic(ctx context.Context, name string, r *logv1.PreviewChangeRequest) (*logv1.PreviewChangeResponse, error) {
	t, err := s.topics.describe(ctx, name, r.GetDeleteTopic().GetId())
	switch {
	case err != nil:
		return nil, err
	case r.GetDeleteTopic() != nil:
		return s.previews.DeleteTopic(ctx, t, r.GetDeleteTopic().GetErase())
	case r.GetGrowTopic() != nil:
		return s.previews.GrowTopic(ctx, t, int(r.GetGrowTopic().GetPartitions()))
	}
	return s.previews.ConfigureTopic(ctx, t, s.topics.changeOf(ctx, r.GetConfigureTopic()))
}
