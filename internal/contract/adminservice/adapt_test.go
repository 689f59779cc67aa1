package adminservice_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/contract/adminservice"
	"github.com/wpd-io/wpd/internal/contract/logservice"
)

// onlyPauses is another program's type with one of the calls.
type onlyPauses struct{}

func (onlyPauses) PauseCommits(_ context.Context, id uint64, _ bool) ([]uint64, error) {
	return []uint64{id}, nil
}

func TestAdaptKeepsEachCallThatExists(t *testing.T) {
	ctx := t.Context()
	admin, lacks := adminservice.Adapt(onlyPauses{})
	require.Equal(t, adminservice.Lacking{Moments: true, Backups: true}, lacks)

	ids, err := admin.PauseCommits(ctx, 7, false)
	require.NoError(t, err)
	require.Equal(t, []uint64{7}, ids)

	_, err = admin.SaveMoment(ctx, nil)
	require.ErrorIs(t, err, logservice.ErrNotImplemented)
	_, err = admin.AcceptJournalLoss(ctx, 1)
	require.ErrorIs(t, err, logservice.ErrNotImplemented)
	require.ErrorIs(t, admin.RecordBackup(ctx, nil), logservice.ErrNotImplemented)

	admin, lacks = adminservice.Adapt(struct{}{})
	require.True(t, lacks.Pauses)
	_, err = admin.PauseCommits(ctx, 7, false)
	require.ErrorIs(t, err, logservice.ErrNotImplemented)
}
