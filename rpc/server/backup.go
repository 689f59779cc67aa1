package server

import (
	"context"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// backupRecorder is a Cluster that remembers its last good backup.
type backupRecorder interface {
	RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error
}

// backupService is wpd.admin.v1.BackupService.
type backupService struct {
	adminv1.UnimplementedBackupServiceServer
	recorder backupRecorder
}

func (s *backupService) RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) (*adminv1.RecordBackupResponse, error) {
	return &adminv1.RecordBackupResponse{}, s.recorder.RecordBackup(ctx, r)
}
