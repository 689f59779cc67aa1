package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// A node that does not say that it knows retention would ignore the limits, so it gets none.
func TestRetentionIsNotSentToAnOlderNode(t *testing.T) {
	f := &fake{cluster: "c", onCreate: func(_ context.Context, r *logv1.CreateLogRequest) (*logv1.CreateLogResponse, error) {
		if r.GetName() != "plain" {
			t.Errorf("the node was asked to create %q", r.GetName())
		}
		return &logv1.CreateLogResponse{Log: &logv1.Log{Name: r.GetName(), Id: 1, FirstLsn: 1, TailLsn: 1}}, nil
	}}
	s, ctx := f.serve(t).client(t), t.Context()
	_, err := s.Create(ctx, "plain", api.LogConfig{})
	require.NoError(t, err)

	_, create := s.Create(ctx, "limited", api.LogConfig{RetentionAge: time.Hour})
	_, configure := s.Configure(ctx, 1, 1, api.LogConfig{RetentionBytes: 1})
	_, hold := s.SetHold(ctx, 1, api.Hold{Name: "h"})
	_, trim := s.TrimBefore(ctx, 1, 1)
	for _, err := range []error{create, configure, hold, trim, s.ReleaseHold(ctx, 1, "h")} {
		require.ErrorAs(t, err, new(*api.LevelError))
		require.ErrorContains(t, err, "node n1 runs version v, which has no retention")
	}
	_, err = s.Create(ctx, "fast", api.LogConfig{Durability: api.DurabilityJournal})
	require.ErrorAs(t, err, new(*api.LevelError))
	require.ErrorContains(t, err, "which has no journals")
}
