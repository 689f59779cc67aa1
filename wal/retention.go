package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

var _ api.Retention = (*Service)(nil)

// SetHold implements api.Retention.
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

// ReleaseHold implements api.Retention.
func (s *Service) ReleaseHold(ctx context.Context, id fragment.LogID, name string) error {
	if err := s.logs.checkExists(ctx, id); err != nil {
		return err
	}
	_, err := s.meta.Propose(ctx, fsm.NewReleaseHold(id, name))
	return metadata.Refusal(err)
}

// TrimBefore implements api.Retention.
func (s *Service) TrimBefore(ctx context.Context, id fragment.LogID, t fragment.Micros) (fragment.LSN, error) {
	return trashCallsOf(s).TrimLogByTime(ctx, logservice.TrimByTimeFrom(ctx, id, t))
}
