package client_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// A call that begins when its node is back finds it, however long it was away, and
// wherever the client is in its pause between two tries to connect.
func TestCallAfterReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := (&fake{onTail: func(context.Context, *logv1.GetTailRequest) (*logv1.GetTailResponse, error) {
			return &logv1.GetTailResponse{TailLsn: 1}, nil
		}}).serve(t)
		var away atomic.Bool
		var last atomic.Pointer[net.Conn]
		c := f.config()
		c.Dialer = func(ctx context.Context, _ string) (net.Conn, error) {
			if away.Load() {
				return nil, syscall.ECONNREFUSED
			}
			conn, err := f.dial(ctx)
			last.Store(&conn)
			return conn, err
		}
		s := dial(t, c)
		for range 100 {
			away.Store(true)
			require.NoError(t, (*last.Load()).Close())
			_, _, err := s.Tail(t.Context(), 1, api.Level{})
			require.ErrorIs(t, err, api.ErrUnavailable)
			time.Sleep(20 * time.Second)
			away.Store(false)
			_, _, err = s.Tail(t.Context(), 1, api.Level{})
			require.NoError(t, err)
		}
	})
}
