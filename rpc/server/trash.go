package server

import (
	"context"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// trashService is wpd.log.v1.TrashService.
type trashService struct {
	logv1.UnimplementedTrashServiceServer
	trash logservice.Trash
}

func trimFrom(r *logv1.TrimLogRequest) logservice.Trim {
	return logservice.Trim{Log: fragment.LogID(r.GetLogId()), Before: fragment.LSN(r.GetBeforeLsn()), Keep: r.GetKeepInTrash()}
}

func trimByTimeFrom(r *logv1.TrimLogByTimeRequest) logservice.TrimByTime {
	return logservice.TrimByTime{Log: fragment.LogID(r.GetLogId()), Before: fragment.Micros(r.GetBeforeMicros()), Keep: r.GetKeepInTrash()}
}

func (s *trashService) GetTrashWindow(ctx context.Context, _ *logv1.GetTrashWindowRequest) (*logv1.GetTrashWindowResponse, error) {
	window, err := s.trash.TrashWindow(ctx)
	return &logv1.GetTrashWindowResponse{WindowMicros: window.Microseconds()}, err
}

func (s *trashService) SetTrashWindow(ctx context.Context, r *logv1.SetTrashWindowRequest) (*logv1.SetTrashWindowResponse, error) {
	const most = math.MaxInt64 / int64(time.Microsecond) // an overflow could turn a refused window into a valid one
	micros := max(min(r.GetWindowMicros(), most), -most)
	return &logv1.SetTrashWindowResponse{}, s.trash.SetTrashWindow(ctx, time.Duration(micros)*time.Microsecond)
}

func (s *trashService) ListTrash(ctx context.Context, r *logv1.ListTrashRequest) (*logv1.ListTrashResponse, error) {
	page, err := s.trash.ListTrash(ctx, logservice.TrashListing{Prefix: r.GetPrefix(), After: r.GetAfter(), AllowStale: r.GetAllowStale()})
	answer := &logv1.ListTrashResponse{}
	for _, item := range page {
		answer.Items = append(answer.Items, rpc.TrashItemTo(item))
	}
	return answer, err
}

// RestoreTrash checks the permission on the old name. The call's rule has checked that on the new one.
func (s *trashService) RestoreTrash(ctx context.Context, r *logv1.RestoreTrashRequest) (*logv1.RestoreTrashResponse, error) {
	if err := auth.From(ctx).Allow(auth.Read, r.GetName()); err != nil {
		return nil, err
	}
	restored, err := s.trash.RestoreTrash(ctx, api.TrashRestore{Name: r.GetName(), ID: r.GetId(), As: r.GetNewName()})
	if err != nil {
		return nil, err
	}
	answer := &logv1.RestoreTrashResponse{
		Item: rpc.TrashItemTo(restored.Item), Name: restored.Name, Groups: uint32(restored.Groups), Cursors: uint32(restored.Cursors), Warnings: restored.Warnings,
	}
	for _, tail := range restored.Tails {
		answer.TailLsns = append(answer.TailLsns, uint64(tail))
	}
	return answer, nil
}

func (s *trashService) PurgeTrash(ctx context.Context, r *logv1.PurgeTrashRequest) (*logv1.PurgeTrashResponse, error) {
	n, err := s.trash.PurgeTrash(ctx, r.GetName(), r.GetId())
	return &logv1.PurgeTrashResponse{Items: uint32(n)}, err
}

func (s *trashService) EmptyTrash(ctx context.Context, _ *logv1.EmptyTrashRequest) (*logv1.EmptyTrashResponse, error) {
	n, err := s.trash.EmptyTrash(ctx)
	return &logv1.EmptyTrashResponse{Items: uint32(n)}, err
}
