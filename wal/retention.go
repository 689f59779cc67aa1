package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

var _ api.Retention = (*Service)(nil)

// SetHold implements api.Retention.
func (s *Service) SetHold(ctx context.Context, id fragment.LogID, h api.Hold) (api.Hold, error) {
	if _, err := s.log(ctx, id); err != nil {
		return api.Hold{}, err
	}
	r, err := s.proposeAtLevel(ctx, fsm.NewSetHold(id, h.Name, h.From))
	if outside, ok := errors.AsType[*fsm.RangeError](err); ok {
		if outside.Value < outside.From {
			return api.Hold{}, &api.TrimmedError{LSN: h.From, First: fragment.LSN(outside.From)}
		}
		return api.Hold{}, fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	if err != nil {
		return api.Hold{}, refusal(err)
	}
	if h.From == 0 {
		h.From = r.Log.First
	}
	return h, nil
}

// ReleaseHold implements api.Retention.
func (s *Service) ReleaseHold(ctx context.Context, id fragment.LogID, name string) error {
	if _, err := s.log(ctx, id); err != nil {
		return err
	}
	_, err := s.proposeAtLevel(ctx, fsm.NewReleaseHold(id, name))
	return refusal(err)
}

// TrimBefore implements api.Retention.
func (s *Service) TrimBefore(ctx context.Context, id fragment.LogID, t fragment.Micros) (fragment.LSN, error) {
	return s.trim(ctx, id, 0, func(l *log, tail fragment.LSN) (fragment.LSN, error) {
		return s.position(ctx, l, api.ReadRequest{From: api.FromTime, Time: t}, tail)
	})
}

// Rows returns up to most index rows of a log, beginning with the one that holds
// from. It reads no entries. None means that this node does not know that LSN yet.
// Errors: *api.TrimmedError (the row is gone), ErrDeleted, ErrUnavailable.
func (s *Service) Rows(ctx context.Context, id fragment.LogID, from fragment.LSN, most int) (rows []fragment.Row, err error) {
	l, err := s.log(ctx, id)
	if err != nil {
		return nil, err
	}
	err = s.retryStale(ctx, func() error {
		_, rows, err = s.rows(ctx, l, from, max(most, 1))
		return err
	})
	return slices.Clone(rows), err // the index is shared
}

// proposeAtLevel proposes a command that may need a higher feature level. This node may
// not have applied an upgrade yet that another node has confirmed, so it catches up before
// it refuses.
func (s *Service) proposeAtLevel(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	r, err := s.cfg.Meta.Propose(ctx, c)
	if !typed[*fsm.LevelError](err) {
		return r, err
	}
	s.catchUp(ctx)
	return s.cfg.Meta.Propose(ctx, c)
}
