package router

import (
	"context"

	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// SetValueSpan implements logservice.Appends.
func (s *Router) SetValueSpan(ctx context.Context, x largevalue.Span) error {
	if x.Last != 0 { // a span beyond the tail would hold back the trims of entries that are not appended yet
		tail, _, err := s.Tail(ctx, x.Log, api.Level{Linearizable: true})
		if err != nil {
			return err
		}
		if x.Last >= tail {
			return &api.BeyondTailError{LSN: x.Last, Tail: tail}
		}
	}
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.Values().SetValueSpan(ctx, x) })
	return err
}
