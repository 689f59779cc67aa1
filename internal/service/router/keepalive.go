package router

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// keepAlive renews a log's time to live, if it has one. It is for a reader that waits at the tail without an open
// read. It does not wait.
func (s *Router) KeepAlive(log fragment.LogID) { s.alive.Touch(log) }

// keepingAlive returns a stream that renews its log's time to live until it is closed.
func (s *Router) keepingAlive(ctx context.Context, log fragment.LogID, stream api.Stream) api.Stream {
	if rpc.Forwarded(ctx) { // the client's node does it
		return stream
	}
	release := s.alive.Hold(ctx, log)
	if release == nil {
		return stream
	}
	read := renewingRead{Stream: stream, release: release}
	if planner, _ := stream.(logservice.Planner); planner != nil {
		return plannedRenewingRead{renewingRead: read, Planner: planner}
	}
	return read
}

type renewingRead struct {
	api.Stream
	release func()
}

type plannedRenewingRead struct {
	renewingRead
	logservice.Planner
}

// ReadsAt implements logservice.Routed.
func (r renewingRead) ReadsAt() string { return logservice.ReadsAt(r.Stream) }

func (r renewingRead) Close() error {
	r.release()
	return r.Stream.Close()
}

type renewingPrefixRead struct {
	api.PrefixStream
	release func()
}

func (r renewingPrefixRead) Close() error {
	r.release()
	return r.PrefixStream.Close()
}
