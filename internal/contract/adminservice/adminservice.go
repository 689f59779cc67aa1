// Package adminservice is the counterpart of logservice for the operator's calls. Their signatures have messages of gRPC,
// which the engine must not link.
package adminservice

import (
	"context"
	"io"

	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// Admin is the operator's calls that server.Cluster and node.BackupSource lack. A node and a client.Admin have
// them. Their contracts are those of the RPCs.
type Admin interface {
	SaveMoment(ctx context.Context, w io.Writer) (*adminv1.Moment, error)
	PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error)
	RecordBackup(ctx context.Context, r *adminv1.RecordBackupRequest) error
	AcceptJournalLoss(ctx context.Context, chain uint64) ([]*adminv1.LostRange, error)
	AcceptLoss(ctx context.Context, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error)
}

// Previews is the calls that the type of server.Config.Previews lacks.
type Previews interface {
	// TrimLog and TrimLogByTime preview those calls of logservice.Trash.
	TrimLog(ctx context.Context, r logservice.Trim) (*logv1.PreviewChangeResponse, error)
	TrimLogByTime(ctx context.Context, r logservice.TrimByTime) (*logv1.PreviewChangeResponse, error)
	// CheckWritable returns the error with which the node refuses every change, if it does.
	CheckWritable() error
}
