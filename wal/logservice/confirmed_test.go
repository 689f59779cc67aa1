package logservice

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// laggingNode knows the tail 5 of a log whose writer is at 8.
type laggingNode struct {
	Logs
	writerErr error
}

func (laggingNode) Info(context.Context, fragment.LogID, api.Detail) (api.LogInfo, error) {
	return api.LogInfo{Name: "orders", Tail: 5}, nil
}

func (n laggingNode) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
	if n.writerErr != nil {
		return 0, 0, n.writerErr
	}
	return 8, 0, nil
}

func TestDescribeMarksATailThatItCannotConfirm(t *testing.T) {
	confirmed, err := Describe(t.Context(), laggingNode{}, 1)
	require.NoError(t, err)
	require.Equal(t, api.LogInfo{Name: "orders", Tail: 8}, confirmed)
	require.NoError(t, CheckConfirmed(confirmed))

	known, err := Describe(t.Context(), laggingNode{writerErr: api.ErrUnavailable}, 1)
	require.NoError(t, err)
	require.Equal(t, api.LogInfo{Name: "orders", Tail: 5, TailUnconfirmed: true}, known)
	require.ErrorIs(t, CheckConfirmed(confirmed, known), api.ErrUnavailable)

	_, err = Describe(t.Context(), laggingNode{writerErr: api.ErrClosed}, 1)
	require.ErrorIs(t, err, api.ErrClosed)
}
