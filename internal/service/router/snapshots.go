package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The metadata check the fence of these calls, so they need not run at the log's writer.

// TrimFenced implements logservice.Retention.
func (s *Router) TrimFenced(ctx context.Context, log fragment.LogID, g fragment.Generation, before fragment.LSN) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.TrimFenced(ctx, log, g, before) })
	return err
}

// BeginSnapshot implements logservice.Snapshots.
func (s *Router) BeginSnapshot(ctx context.Context, r api.SnapshotRequest) (fragment.LogID, error) {
	return locally(ctx, s, func(l *wal.Service) (fragment.LogID, error) { return l.Snapshots().BeginSnapshot(ctx, r) })
}

// CommitSnapshot implements logservice.Snapshots.
func (s *Router) CommitSnapshot(ctx context.Context, r api.SnapshotRequest) (api.SnapshotInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.SnapshotInfo, error) { return l.Snapshots().CommitSnapshot(ctx, r) })
}

// AbortSnapshot implements logservice.Snapshots.
func (s *Router) AbortSnapshot(ctx context.Context, log, data fragment.LogID) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.Snapshots().AbortSnapshot(ctx, log, data)
	})
	return err
}

// ListSnapshots implements logservice.Snapshots.
func (s *Router) ListSnapshots(ctx context.Context, r logservice.SnapshotListing) ([]api.SnapshotInfo, error) {
	return locally(ctx, s, func(l *wal.Service) ([]api.SnapshotInfo, error) {
		return l.Snapshots().ListSnapshots(ctx, r)
	})
}

// DeleteSnapshot implements logservice.Snapshots.
func (s *Router) DeleteSnapshot(ctx context.Context, log, data fragment.LogID) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.Snapshots().DeleteSnapshot(ctx, log, data)
	})
	return err
}

// PinSnapshot implements logservice.Snapshots.
func (s *Router) PinSnapshot(ctx context.Context, log, data fragment.LogID) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.Snapshots().PinSnapshot(ctx, log, data)
	})
	return err
}
