package server

import (
	"context"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// backupService is wpd.admin.v1.BackupService.
type backupService struct {
	adminv1.UnimplementedBackupServiceServer
	cluster Cluster
}

func (s *backupService) RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) (*adminv1.RecordBackupResponse, error) {
	return &adminv1.RecordBackupResponse{}, s.cluster.RecordBackup(ctx, r)
}
