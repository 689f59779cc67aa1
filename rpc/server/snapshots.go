package server

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

func (s *retentionService) TrimLogFenced(ctx context.Context, r *logv1.TrimLogFencedRequest) (*logv1.TrimLogFencedResponse, error) {
	err := s.logs.TrimFenced(ctx, fragment.LogID(r.GetLogId()), fragment.Generation(r.GetGeneration()), fragment.LSN(r.GetBeforeLsn()))
	return &logv1.TrimLogFencedResponse{}, err
}

// snapshotService is wpd.log.v1.SnapshotService.
type snapshotService struct {
	logv1.UnimplementedSnapshotServiceServer
	logs logservice.Snapshots
}

func (s *snapshotService) BeginSnapshot(ctx context.Context, r *logv1.BeginSnapshotRequest) (*logv1.BeginSnapshotResponse, error) {
	q := api.SnapshotRequest{
		Log: fragment.LogID(r.GetLogId()), Generation: fragment.Generation(r.GetGeneration()),
		Snapshot: api.SnapshotInfo{Next: fragment.LSN(r.GetNextLsn()), Metadata: string(r.GetMetadata())}, Keep: r.GetKeep(),
	}
	data, err := s.logs.BeginSnapshot(ctx, q)
	return &logv1.BeginSnapshotResponse{SnapshotId: uint64(data), KnowsMetadata: true}, err
}

func (s *snapshotService) CommitSnapshot(ctx context.Context, r *logv1.CommitSnapshotRequest) (*logv1.CommitSnapshotResponse, error) {
	q := api.SnapshotRequest{
		Log: fragment.LogID(r.GetLogId()), Generation: fragment.Generation(r.GetGeneration()),
		Snapshot: rpc.SnapshotFrom(r.GetSnapshot()), Keep: r.GetKeep(), Trim: r.GetTrim(),
	}
	info, err := s.logs.CommitSnapshot(ctx, q)
	return &logv1.CommitSnapshotResponse{Snapshot: rpc.SnapshotTo(info)}, err
}

func (s *snapshotService) AbortSnapshot(ctx context.Context, r *logv1.AbortSnapshotRequest) (*logv1.AbortSnapshotResponse, error) {
	return &logv1.AbortSnapshotResponse{}, s.logs.AbortSnapshot(ctx, fragment.LogID(r.GetLogId()), fragment.LogID(r.GetSnapshotId()))
}

func (s *snapshotService) ListSnapshots(ctx context.Context, r *logv1.ListSnapshotsRequest) (*logv1.ListSnapshotsResponse, error) {
	all, err := s.logs.ListSnapshots(ctx, logservice.SnapshotListing{Log: fragment.LogID(r.GetLogId()), AllowStale: r.GetAllowStale()})
	answer := &logv1.ListSnapshotsResponse{}
	for _, x := range all {
		answer.Snapshots = append(answer.Snapshots, rpc.SnapshotTo(x))
	}
	return answer, err
}

func (s *snapshotService) DeleteSnapshot(ctx context.Context, r *logv1.DeleteSnapshotRequest) (*logv1.DeleteSnapshotResponse, error) {
	return &logv1.DeleteSnapshotResponse{}, s.logs.DeleteSnapshot(ctx, fragment.LogID(r.GetLogId()), fragment.LogID(r.GetSnapshotId()))
}

func (s *snapshotService) PinSnapshot(ctx context.Context, r *logv1.PinSnapshotRequest) (*logv1.PinSnapshotResponse, error) {
	return &logv1.PinSnapshotResponse{}, s.logs.PinSnapshot(ctx, fragment.LogID(r.GetLogId()), fragment.LogID(r.GetSnapshotId()))
}

// visibleForEntries is visible for the calls that append and read. They may also name the data log of a snapshot.
func (s *Server) visibleForEntries(ctx context.Context, log fragment.LogID) error {
	err := s.visible(ctx, log)
	if err != nil && s.cfg.SnapshotData != nil && s.cfg.SnapshotData(log) {
		return nil
	}
	return err
}

// isForEntries reports whether a request belongs to appending or reading.
func isForEntries(request any) bool {
	switch request.(type) {
	case *logv1.OpenProducerRequest, *logv1.CloseProducerRequest, *logv1.GetWriterRequest, *logv1.GetTailRequest,
		*logv1.ReadRequest, *logv1.AppendEntriesRequest, *logv1.ReadEntriesRequest:
		return true
	}
	return false
}
