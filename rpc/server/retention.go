package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logsettings"
)

// keepRetention returns the requested configuration, with the log's present values for the settings that the request
// lacks. A client that does not know them must not reset them.
func (l *logService) keepRetention(ctx context.Context, r *logv1.ConfigureLogRequest) (api.LogConfig, error) {
	config := rpc.ConfigFrom(r.GetConfig())
	absent := logsettings.Absent(r.GetConfig())
	if len(absent) == 0 {
		return config, nil
	}
	info, err := l.logs().Info(ctx, fragment.LogID(r.GetLogId()), api.WithoutSizes)
	if err != nil {
		return api.LogConfig{}, err
	}
	// If this node is behind the client, the limits that it knows may be old ones.
	if info.ConfigVersion < r.GetConfigVersion() {
		return api.LogConfig{}, &api.StaleError{What: fmt.Sprintf("config version of log %d", info.ID), Have: r.GetConfigVersion(), Want: info.ConfigVersion}
	}
	absent.Copy(&config, info.Config)
	return config, nil
}

// retentionService is wpd.log.v1.RetentionService.
type retentionService struct {
	logv1.UnimplementedRetentionServiceServer
	logs logservice.Logs
}

func (s *retentionService) TrimLogByTime(ctx context.Context, r *logv1.TrimLogByTimeRequest) (*logv1.TrimLogByTimeResponse, error) {
	first, err := s.logs.TrimByTime(ctx, trimByTimeFrom(r))
	return &logv1.TrimLogByTimeResponse{FirstLsn: uint64(first)}, err
}

func (s *retentionService) SetHold(ctx context.Context, r *logv1.SetHoldRequest) (*logv1.SetHoldResponse, error) {
	h, err := s.logs.SetHold(ctx, fragment.LogID(r.GetLogId()), rpc.HoldFrom(r.GetHold()))
	return &logv1.SetHoldResponse{Hold: rpc.HoldTo(h)}, err
}

func (s *retentionService) ReleaseHold(ctx context.Context, r *logv1.ReleaseHoldRequest) (*logv1.ReleaseHoldResponse, error) {
	return &logv1.ReleaseHoldResponse{}, s.logs.ReleaseHold(ctx, fragment.LogID(r.GetLogId()), r.GetName())
}

func (s *retentionService) SetValueSpan(ctx context.Context, r *logv1.SetValueSpanRequest) (*logv1.SetValueSpanResponse, error) {
	return &logv1.SetValueSpanResponse{}, s.logs.SetValueSpan(ctx, largevalue.Span{
		Log: fragment.LogID(r.GetLogId()), Value: r.GetValue(), First: fragment.LSN(r.GetFirstLsn()), Last: fragment.LSN(r.GetLastLsn()), Open: r.GetOpen(),
	})
}
