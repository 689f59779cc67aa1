package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logsettings"
)

// forkService is wpd.log.v1.ForkService.
type forkService struct {
	logv1.UnimplementedForkServiceServer
	logs logservice.Logs
}

// ForkLog checks the permission on the source. The call's rule has already checked the permission on the new name.
func (s *forkService) ForkLog(ctx context.Context, r *logv1.ForkLogRequest) (*logv1.ForkLogResponse, error) {
	q := api.ForkRequest{Source: fragment.LogID(r.GetLogId()), Name: r.GetName(), At: fragment.LSN(r.GetAtLsn())}
	if err := auth.From(ctx).AllowID(ctx, auth.Read, q.Source); err != nil {
		return nil, err
	}
	if m := r.GetConfig(); m != nil {
		q.Config = new(rpc.ConfigFrom(m))
		if inherited := logsettings.Inherited(m); len(inherited) > 0 { // the client does not know these settings
			source, err := s.logs.Info(ctx, q.Source, api.WithoutSizes)
			if err != nil {
				return nil, err
			}
			inherited.Copy(q.Config, source.Config)
			q.Config.TTL = rpc.ConfigFrom(m).TTL // a fork expires only if its creator asks for that
		}
	}
	info, err := s.logs.Fork(ctx, q)
	if err != nil {
		return nil, err
	}
	return &logv1.ForkLogResponse{Log: rpc.LogTo(info)}, nil
}
