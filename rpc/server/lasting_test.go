package server_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/server"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// serveFollowers serves reads that last until their call or stop ends them, one for each value.
func serveFollowers(t *testing.T, limits server.Limits, stop <-chan struct{}) *served {
	return serve(t, server.Config{Limits: limits, Logs: &script{read: func(context.Context, api.ReadRequest) (api.Stream, error) {
		return &source{at: 1, next: func(ctx context.Context) (api.Chunk, error) {
			select {
			case <-ctx.Done():
				return api.Chunk{}, ctx.Err()
			case <-stop:
				return api.Chunk{}, api.ErrDeleted
			}
		}}, nil
	}}})
}

func TestFollowerGetsThePlaceOfOneThatIsEnding(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		conn := serveFollowers(t, server.Limits{Streams: 1}, stop).conn()
		follow := &logv1.ReadRequest{LogId: 1, Follow: true}
		openRead(t, conn, follow).start()
		next := openRead(t, conn, follow)
		synctest.Wait()
		stop <- struct{}{}
		next.start()
		_, err := openRead(t, conn, follow).next()
		require.ErrorContains(t, err, "streams_max is 1")
	})
}

func TestRefusalNamesCallsMax(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveFollowers(t, server.Limits{Calls: 16}, nil)
		conn := s.conn()
		follow := &logv1.ReadRequest{LogId: 1, Follow: true}
		for range 16 + 8 { // with the connection's own
			openRead(t, conn, follow).start()
		}
		_, err := openRead(t, conn, follow).next()
		require.ErrorContains(t, err, "calls_max is 16")
		require.NotEmpty(t, s.log.lines("level=INFO", "calls_max is 16"))
	})
}
