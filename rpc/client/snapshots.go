package client

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// TrimFenced implements logservice.Retention. It is a call of its own, so that an older node cannot ignore the generation.
func (s *Service) TrimFenced(ctx context.Context, log fragment.LogID, g fragment.Generation, before fragment.LSN) error {
	q := &logv1.TrimLogFencedRequest{LogId: uint64(log), Generation: uint64(g), BeforeLsn: uint64(before)}
	_, err := ask(ctx, s.pool, nonIdempotent, q, retentionOf, logv1.RetentionServiceClient.TrimLogFenced)
	return err
}

func snapshotsOf(c *conn) logv1.SnapshotServiceClient {
	return logv1.NewSnapshotServiceClient(c.ClientConn)
}

// BeginSnapshot implements logservice.Snapshots. A repeated call leaves an empty data log behind, which expires.
func (s *Service) BeginSnapshot(ctx context.Context, r api.SnapshotRequest) (fragment.LogID, error) {
	q := &logv1.BeginSnapshotRequest{
		LogId: uint64(r.Log), Generation: uint64(r.Generation), NextLsn: uint64(r.Snapshot.Next), Keep: r.Keep, Metadata: []byte(r.Snapshot.Metadata),
	}
	a, err := ask(ctx, s.pool, overwriting, q, snapshotsOf, logv1.SnapshotServiceClient.BeginSnapshot)
	data := fragment.LogID(a.GetSnapshotId())
	// A node of 0.5.0 ignores metadata. A later one has checked the feature level, so no such node can get the commit.
	if err == nil && r.Snapshot.Metadata != "" && !a.GetKnowsMetadata() {
		_ = s.AbortSnapshot(ctx, r.Log, data)       // if this fails, the snapshot expires
		return 0, &api.LevelError{Need: 7, Have: 6} // that node's release has no other level with snapshots
	}
	return data, err
}

// CommitSnapshot implements logservice.Snapshots. The caller repeats it, because it must learn of an unknown outcome.
func (s *Service) CommitSnapshot(ctx context.Context, r api.SnapshotRequest) (api.SnapshotInfo, error) {
	q := &logv1.CommitSnapshotRequest{LogId: uint64(r.Log), Generation: uint64(r.Generation), Snapshot: rpc.SnapshotTo(r.Snapshot), Keep: r.Keep, Trim: r.Trim}
	a, err := ask(ctx, s.pool, nonIdempotent, q, snapshotsOf, logv1.SnapshotServiceClient.CommitSnapshot)
	return rpc.SnapshotFrom(a.GetSnapshot()), err
}

// AbortSnapshot implements logservice.Snapshots.
func (s *Service) AbortSnapshot(ctx context.Context, log, data fragment.LogID) error {
	q := &logv1.AbortSnapshotRequest{LogId: uint64(log), SnapshotId: uint64(data)}
	_, err := ask(ctx, s.pool, idempotent, q, snapshotsOf, logv1.SnapshotServiceClient.AbortSnapshot)
	return err
}

// ListSnapshots implements logservice.Snapshots.
func (s *Service) ListSnapshots(ctx context.Context, r logservice.SnapshotListing) (all []api.SnapshotInfo, err error) {
	q := &logv1.ListSnapshotsRequest{LogId: uint64(r.Log), AllowStale: r.AllowStale}
	a, err := ask(ctx, s.pool, listing, q, snapshotsOf, logv1.SnapshotServiceClient.ListSnapshots)
	for _, m := range a.GetSnapshots() {
		all = append(all, rpc.SnapshotFrom(m))
	}
	return all, err
}

// DeleteSnapshot implements logservice.Snapshots.
func (s *Service) DeleteSnapshot(ctx context.Context, log, data fragment.LogID) error {
	q := &logv1.DeleteSnapshotRequest{LogId: uint64(log), SnapshotId: uint64(data)}
	_, err := ask(ctx, s.pool, nonIdempotent, q, snapshotsOf, logv1.SnapshotServiceClient.DeleteSnapshot)
	return err
}

// PinSnapshot implements logservice.Snapshots.
func (s *Service) PinSnapshot(ctx context.Context, log, data fragment.LogID) error {
	q := &logv1.PinSnapshotRequest{LogId: uint64(log), SnapshotId: uint64(data)}
	_, err := ask(ctx, s.pool, idempotent, q, snapshotsOf, logv1.SnapshotServiceClient.PinSnapshot)
	return err
}
