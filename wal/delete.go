package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/metadata"
)

// Delete implements logservice.Catalog. It runs on the log's writer, so that no later append is acknowledged. Any node can
// delete a log that has no writer.
func (s *Service) Delete(ctx context.Context, r logservice.Delete) error {
	return deleteLog(ctx, s, r.Log, trashOptions{Owner: r.Owner})
}

// deleteLog is Delete with options for the trash.
func deleteLog(ctx context.Context, s *Service, id fragment.LogID, o trashOptions) error {
	if err := s.meta.Writable(); err != nil {
		return err
	}
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if err := l.gate.lock(ctx); err != nil {
		return err
	}
	defer l.gate.unlock()
	st, err := s.chains.Locate(id)
	switch {
	case err != nil: // already deleted, but this node still has its state
		s.logs.forget(l)
		return err
	case s.chains.Elsewhere(st) != nil:
		return s.chains.Elsewhere(st)
	case st.Mine == nil && st.Chain != nil && s.Err() == nil: // a node that failed acknowledges nothing more
		if err := s.chains.AwaitSeal(ctx, st.Chain.Epoch); err != nil {
			return err
		}
	}
	was, err := s.proposeDelete(ctx, st, o)
	if err == nil || errors.Is(err, api.ErrNotFound) {
		s.logs.forget(l)
	}
	if err != nil {
		return err
	}
	err = s.deletedFrom(ctx, l, was)
	if errors.Is(err, api.ErrUnavailable) { // alone, it would say that nothing was done
		return fmt.Errorf("%w: %w", api.ErrUncertain, err)
	}
	return err
}

// proposeDelete deletes a log, and returns its last metadata.
func (s *Service) proposeDelete(ctx context.Context, st chains.Location, o trashOptions) (*fsm.Log, error) {
	r, err := s.trash.proposeWith(ctx, fsm.NewDeleteLog(st.Log.ID), o)
	if err = metadata.Refusal(err); err == nil || errors.Is(err, api.ErrNotFound) {
		return r.Log, err
	}
	if !errors.Is(err, api.ErrUncertain) {
		return nil, err
	}
	// The outcome is unknown. Propose again to find out.
	known, cancel := retry.Detach(ctx, metadata.ProposeTimeout)
	defer cancel()
	r, again := s.trash.proposeWith(known, fsm.NewDeleteLog(st.Log.ID), o)
	switch again = metadata.Refusal(again); {
	case again == nil:
		return r.Log, nil
	case !errors.Is(again, api.ErrNotFound):
		return nil, err
	}
	// The first attempt deleted the log, but its result with the log's last metadata was lost. If the log's chain is still
	// open, no other node can have attached the log in between.
	if st.Mine == nil || !st.Mine.Alive() {
		return nil, fmt.Errorf("%w: log %q is deleted, but its writer may not know that yet: %w", api.ErrUnavailable, st.Log.Name, err)
	}
	if c, ok := s.meta.Chain(st.Mine.Epoch); !ok || c.State != fsm.ChainOpen {
		return nil, fmt.Errorf("%w: log %q is deleted, but its writer may not know that yet: %w", api.ErrUnavailable, st.Log.Name, err)
	}
	return st.Log, nil
}

// deletedFrom makes sure that no node acknowledges further appends to a deleted log, whose last metadata is m. Only its
// last writer could. If another node attached the log in the meantime, the caller is redirected there.
func (s *Service) deletedFrom(ctx context.Context, l *log, m *fsm.Log) error {
	for {
		var c *fsm.Chain
		var node *fsm.Node
		s.meta.View(func(st *fsm.State) {
			var ok bool
			if _, c, ok = st.Attached(m); ok {
				node, _ = st.Node(c.Node)
			}
		})
		switch err := s.chains.Elsewhere(chains.Location{Chain: c, Node: node}); {
		case err != nil:
			return err
		case c == nil, c.State == fsm.ChainOpen: // this node's chain; forget has already run
			return nil
		}
		if err := s.chains.AwaitSeal(ctx, c.Epoch); err != nil {
			return fmt.Errorf("%w: log %q is deleted, but its chain is being sealed: %w", api.ErrUnavailable, l.name, err)
		}
	}
}
