package console

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// confirmingNode knows the tail 5 of a log. A confirmation finds 7.
type confirmingNode struct {
	Node
	confirm func(context.Context) error
}

func (n confirmingNode) Invoke(ctx context.Context, c logcall.LocalRPC) *logv1.Error {
	var request logv1.GetLogRequest
	if err := c.Receive(&request); err != nil {
		return rpc.ToError(err)
	}
	l := &logv1.Log{TailLsn: 5}
	if !request.GetAllowStale() {
		if err := n.confirm(ctx); err != nil {
			return rpc.ToError(err)
		}
		l.TailLsn = 7
	}
	return rpc.ToError(c.Send(ctx, &logv1.GetLogResponse{Log: l}))
}

func TestTailIsConfirmedOrMarked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		describe := func(confirm func(context.Context) error) (*logv1.Log, error) {
			c := &console{Config: Config{Node: confirmingNode{confirm: confirm}}}
			return c.describeLog(t.Context(), caller{}, logChoice{Name: "a"})
		}
		l, err := describe(func(context.Context) error { return nil })
		require.NoError(t, err)
		require.EqualValues(t, 7, l.GetTailLsn())
		require.False(t, l.GetTailUnconfirmed())

		for _, outage := range []func(context.Context) error{
			func(context.Context) error { return api.ErrUnavailable },
			func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			},
		} {
			begin := time.Now()
			l, err := describe(outage)
			require.NoError(t, err)
			require.EqualValues(t, 5, l.GetTailLsn())
			require.True(t, l.GetTailUnconfirmed())
			require.Less(t, time.Since(begin), detailsTimeout)
		}

		_, err = describe(func(context.Context) error { return api.ErrNotFound })
		require.ErrorContains(t, err, "not found")
	})
}
