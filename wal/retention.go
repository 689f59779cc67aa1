package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/metadata"
)

// SetHold implements logservice.Retention.
func (s *Service) SetHold(ctx context.Context, id fragment.LogID, h api.Hold) (api.Hold, error) {
	if err := s.logs.checkExists(ctx, id); err != nil {
		return api.Hold{}, err
	}
	r, err := s.meta.Propose(ctx, fsm.NewSetHold(id, h.Name, h.From))
	if outside, ok := errors.AsType[*fsm.RangeError](err); ok {
		if outside.Value < outside.From {
			return api.Hold{}, &api.TrimmedError{LSN: h.From, First: fragment.LSN(outside.From)}
		}
		return api.Hold{}, fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	if err != nil {
		return api.Hold{}, metadata.Refusal(err)
	}
	if h.From == 0 {
		h.From = r.Log.Start()
	}
	return h, nil
}

// ReleaseHold implements logservice.Retention.
func (s *Service) ReleaseHold(ctx context.Context, id fragment.LogID, name string) error {
	if err := s.logs.checkExists(ctx, id); err != nil {
		return err
	}
	_, err := s.meta.Propose(ctx, fsm.NewReleaseHold(id, name))
	return metadata.Refusal(err)
}

// TrimByTime implements logservice.Retention.
func (s *Service) TrimByTime(ctx context.Context, r logservice.TrimByTime) (fragment.LSN, error) {
	return s.trim(ctx, r.Log, 0, r.Keep, func(l *log, tail fragment.LSN) (fragment.LSN, error) {
		return s.reads.Position(ctx, l.read, api.ReadRequest{From: api.FromTime, Time: r.Before, Uncommitted: true}, tail)
	})
}
