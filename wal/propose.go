package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
)

// afterShut shuts a log, waits until all that was decided of it is durable, and
// has f done then, however long it takes: only then is the log opened, and its
// gate, which the caller holds, given back. The caller waits no longer than its
// ctx.
func afterShut[T any](ctx context.Context, s *Service, l *log, what string, f func() (T, error)) (T, error) {
	var none T
	l.close()
	back := func() {
		l.open()
		l.gate.unlock()
	}
	if err := s.flushed(ctx, l); err != nil {
		back()
		return none, fmt.Errorf("%w: %s: %w", api.ErrUnavailable, what, err)
	}
	type result struct {
		v   T
		err error
	}
	done := make(chan result, 1)
	if !s.tasks.Go(func() {
		v, err := f()
		back()
		done <- result{v, err}
	}) {
		back()
		return none, api.ErrClosed
	}
	select {
	case r := <-done:
		return r.v, r.err
	case <-ctx.Done():
		return none, fmt.Errorf("%w: %s: the outcome is not known yet: %w", api.ErrUnavailable, what, ctx.Err())
	}
}

// flushed is settled, without waiting for the flush interval or the budget.
func (s *Service) flushed(ctx context.Context, l *log) error {
	if c := l.home(); c != nil && (s.cfg.FlushInterval > 0 || s.cfg.Budget != nil) {
		return c.Writer.Flush(ctx)
	}
	return s.settled(ctx, l)
}
