package router

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// deleteAtWriter has the writer delete a log, so that it acknowledges nothing to a log that is gone.
func (s *Router) deleteAtWriter(ctx context.Context, r logservice.Delete) error {
	var unknown error            // of an earlier try, which may have deleted the log
	var next *api.ElsewhereError // a node that took the log over before this node deleted it
	tried := false
	try := func(ctx context.Context, l writer) error {
		tried = true
		err := l.Delete(ctx, r)
		if errors.Is(err, api.ErrUncertain) {
			unknown = err
		}
		// Another try would find no writer in the metadata, and report that the log was gone already.
		if elsewhere, ok := errors.AsType[*api.ElsewhereError](err); ok && l == s.Local() && !s.hasLog(r.Log) {
			next = elsewhere
			return nil
		}
		return err
	}
	err := s.atWriter(ctx, r.Log, true, try)
	// No node takes logs while all disks are full, and a deletion is what frees them. Any node may delete a log without a writer.
	if !tried && errors.Is(err, s.cfg.ErrRefused) {
		err = s.Explain(try(ctx, s.Local()))
	}
	if next != nil {
		return s.announceDeletion(ctx, fmt.Sprint("log ", uint64(r.Log)), r.Log, next)
	}
	if err == nil || unknown == nil || s.single() {
		return err
	}
	// If the log is gone, it does not matter which try removed it. But only that try knew the log's last writer.
	if s.meta.Confirm(ctx) == nil && !s.hasLog(r.Log) {
		return s.announceDeletionToAll(ctx, r.Log)
	}
	return unknown
}

// announceDeletionToAll is announceDeletion for a log whose last writer is unknown. This node's metadata must have the
// deletion. They then also have the log's last chain, so its node is among those that are told.
func (s *Router) announceDeletionToAll(ctx context.Context, log fragment.LogID) error {
	what := fmt.Sprint("log ", uint64(log))
	// This node may be the last writer, and keeps its state of a log for a moment after the metadata have changed.
	if err := s.Local().Delete(ctx, logservice.Delete{Log: log}); err != nil && !errors.Is(err, api.ErrNotFound) {
		return errNotAnnounced(what, s.meta.Identity(), err)
	}
	addrs := make(map[string]string) // by identity
	s.meta.View(func(m *fsm.State) {
		for c := range m.Unsealed() {
			addrs[c.Node] = addressIn(m, c.Node)
		}
	})
	delete(addrs, s.meta.Identity())
	g, ctx := errgroup.WithContext(ctx)
	for node, addr := range addrs {
		g.Go(func() error { return s.announceDeletion(ctx, what, log, &api.ElsewhereError{Node: node, Addr: addr}) })
	}
	return g.Wait()
}

// announceDeletion returns nil once the last writer of a deleted log knows of the deletion, or has lost its chains.
// what names the log or its topic in the error.
func (s *Router) announceDeletion(ctx context.Context, what string, log fragment.LogID, writer *api.ElsewhereError) error {
	if len(s.unsealedAt(writer.Addr)) == 0 {
		return nil // it was taken over meanwhile
	}
	err := s.untilSealed(ctx, writer.Addr, func(ctx context.Context) error {
		at, err := s.remotes.at(ctx, writer.Addr)
		if err == nil {
			err = at.Delete(ctx, logservice.Delete{Log: log})
		}
		if err == nil || errors.Is(err, api.ErrNotFound) {
			return nil
		}
		return fmt.Errorf("%w: %v", api.ErrUncertain, err) // so that a take-over is waited for
	})
	if err == nil || errors.Is(err, api.ErrMoved) {
		return nil
	}
	return errNotAnnounced(what, writer.Node, err)
}

func errNotAnnounced(what, node string, cause error) error {
	return fmt.Errorf("%w: %s is deleted, but node %s may not know that yet, and may still acknowledge appends to it: %v", api.ErrUncertain, what, node, cause)
}
