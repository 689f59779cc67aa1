package httpapi

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/streams"
)

// idleLogs counts the renewals of a log that gets no entries.
type idleLogs struct {
	Logs
	renewals atomic.Int64
}

func (l *idleLogs) Do(_ context.Context, r streams.Request) (streams.Result, error) {
	if r.Renew {
		l.renewals.Add(1)
	}
	time.Sleep(r.Wait)
	return streams.Result{Tail: r.Tail}, nil
}

func TestWatchRenewsOnlyForReadersThatDo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		logs := &idleLogs{}
		s := New(t.Context(), auth.NewMux(nil), Config{Logs: logs, Requests: 10})
		const ttl = 3 * time.Second
		renewsWithinTTL := func() bool {
			logs.renewals.Store(0)
			time.Sleep(ttl)
			return logs.renewals.Load() > 0
		}
		byLink := stream{byLink: true}
		byLink.TTL = new(int64(ttl.Seconds()))
		byToken := byLink
		byToken.byLink = false

		w := s.follow(byLink, streams.Result{})
		require.False(t, renewsWithinTTL())
		s.follow(byToken, streams.Result{})
		require.True(t, renewsWithinTTL())
		time.Sleep(time.Millisecond) // the watch is in its call
		w.stop(byToken)
		require.False(t, renewsWithinTTL())
		w.stop(byLink)
		s.Wait()
	})
}
