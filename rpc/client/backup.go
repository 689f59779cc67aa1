package client

import (
	"context"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func backupsOf(c *conn) adminv1.BackupServiceClient { return adminv1.NewBackupServiceClient(c) }

// RecordBackup tells the cluster of a good backup. It is for node.Backup and wpd backup forget. Errors: *api.LevelError,
// api.ErrInvalid.
func (a *Admin) RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error {
	_, err := ask(ctx, poolOf(a.pool), overwriting, r, backupsOf, adminv1.BackupServiceClient.RecordBackup)
	return err
}
