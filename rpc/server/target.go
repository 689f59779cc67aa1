package server

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// logRequest is a request that identifies its log by name, by id, or by both.
type logRequest interface {
	GetLog() string
	GetLogId() uint64
}

func targetOf(r logRequest) logcall.Target {
	return logcall.Target{Name: r.GetLog(), ID: fragment.LogID(r.GetLogId())}
}

// visible refuses an internal log as if it did not exist, unless a node makes the call.
func (s *Server) visible(ctx context.Context, log fragment.LogID) error {
	if log == 0 || s.cfg.Internal == nil || rpc.Forwarded(ctx) || !s.cfg.Internal(log) {
		return nil
	}
	return fmt.Errorf("log %d: %w", log, api.ErrNotFound)
}

// visibleIn applies visible to the log that a client's request names by its id.
func (c *call) visibleIn(ctx context.Context, request any) error {
	if c.m.peers {
		return nil
	}
	switch r := request.(type) {
	case interface{ GetLogId() uint64 }:
		if isForEntries(request) {
			return c.s.visibleForEntries(ctx, fragment.LogID(r.GetLogId()))
		}
		return c.s.visible(ctx, fragment.LogID(r.GetLogId()))
	case *logv1.GetLogRequest:
		return c.s.visible(ctx, fragment.LogID(r.GetId()))
	}
	return nil
}
