package client_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// olderSnapshots is the service of a node that ignores a snapshot's metadata.
type olderSnapshots struct {
	logv1.UnimplementedSnapshotServiceServer
	aborted atomic.Uint64
}

func (*olderSnapshots) BeginSnapshot(context.Context, *logv1.BeginSnapshotRequest) (*logv1.BeginSnapshotResponse, error) {
	return &logv1.BeginSnapshotResponse{SnapshotId: 2}, nil
}

func (o *olderSnapshots) AbortSnapshot(_ context.Context, r *logv1.AbortSnapshotRequest) (*logv1.AbortSnapshotResponse, error) {
	o.aborted.Store(r.GetSnapshotId())
	return &logv1.AbortSnapshotResponse{}, nil
}

func TestOlderNodeDropsNoSnapshotMetadata(t *testing.T) {
	older := &olderSnapshots{}
	s := (&fake{snapshots: older}).serve(t).client(t)
	r := api.SnapshotRequest{Log: 1, Snapshot: api.SnapshotInfo{Next: 1}}
	_, err := s.BeginSnapshot(t.Context(), r)
	require.NoError(t, err)
	require.Zero(t, older.aborted.Load())

	r.Snapshot.Metadata = "term 7"
	_, err = s.BeginSnapshot(t.Context(), r)
	require.Equal(t, &api.LevelError{Need: 7, Have: 6}, err)
	require.EqualValues(t, 2, older.aborted.Load())
}
