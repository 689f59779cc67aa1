package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// logRequest is a request that identifies its log by name or by id.
type logRequest interface {
	GetLog() string
	GetLogId() uint64
}

// logOf finds the log of a request. The name takes precedence, as in the call's rule.
func (s *Server) logOf(ctx context.Context, r logRequest) (fragment.LogID, error) {
	switch {
	case r.GetLog() != "":
		return s.logs.Lookup(ctx, r.GetLog())
	case r.GetLogId() == 0:
		return 0, fmt.Errorf("%w: the request has neither log nor log_id", api.ErrInvalid)
	}
	return fragment.LogID(r.GetLogId()), nil
}

// exactLogOf is logOf for the calls in which a name and an id must belong to the same log.
func (s *Server) exactLogOf(ctx context.Context, r logRequest) (fragment.LogID, error) {
	log, err := s.logOf(ctx, r)
	id := fragment.LogID(r.GetLogId())
	switch {
	case id == 0 || err == nil && log == id:
		return log, err
	case err != nil && !errors.Is(err, api.ErrNotFound):
		return 0, err
	case err == nil && log < id: // ids grow, so this node may not know yet that the name has a newer log
		_, err := s.logs.Tail(ctx, log, api.Level{Linearizable: true})
		if err != nil && !errors.Is(err, api.ErrReadOnly) {
			return 0, fmt.Errorf("%w: look up log %q: %v", api.ErrUnavailable, r.GetLog(), err)
		}
	}
	return 0, fmt.Errorf("log %d does not have the name %q: %w", id, r.GetLog(), api.ErrDeleted)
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
