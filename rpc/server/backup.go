package server

import (
	"context"

	"github.com/wpd-io/wpd/internal/contract/adminservice"
	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// backupService is wpd.admin.v1.BackupService.
type backupService struct {
	adminv1.UnimplementedBackupServiceServer
	admin adminservice.Admin
}

func (s *backupService) RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) (*adminv1.RecordBackupResponse, error) {
	return &adminv1.RecordBackupResponse{}, s.admin.RecordBackup(ctx, r)
}
