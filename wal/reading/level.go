package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Tail waits until the view of the log is as fresh as level asks. It returns the tail for the read, and an
// upper bound for that tail's age.
func (s *Service) Tail(ctx context.Context, l *Log, level api.Level) (tail fragment.LSN, age time.Duration, err error) {
	if level.ByDefault && s.meta.ReadOnly { // it keeps its bound on the lag instead
		level.Linearizable = false
	}
	if level.Stable {
		return s.stableTail(ctx, l, level)
	}
	if level.Uploaded {
		return s.uploadedTail(ctx, l, level)
	}
	if !level.Linearizable {
		err = s.Load(ctx, l)
	}
	if err == nil && level.AtLeast != 0 {
		err = s.atLeast(ctx, l, level.AtLeast)
	}
	if err == nil && level.Linearizable {
		tail, err = s.Linear(ctx, l)
		if level.ByDefault {
			err = api.OfferStale(err)
		}
	}
	// A call that has got what it asks for does not wait for a further upload, nor for a seal.
	satisfied := level.Linearizable || level.AtLeast != 0 && level.MaxLag == 0
	onlySeal := !s.meta.ReadOnly && level.MaxLag == 0
	if skip := satisfied && (onlySeal || s.awaitsUploads(l)); err == nil && !skip {
		err = s.freshTail(ctx, l, level.MaxLag)
	}
	if err != nil {
		return 0, 0, err
	}
	age = s.age(l) // before the tail, which may only be newer
	m, err := s.meta.Log(l.id)
	if err != nil {
		return 0, 0, err
	}
	if level.Linearizable {
		return max(tail, m.First), age, nil
	}
	return l.tailBy(m), age, nil
}

// atLeast waits until a log has an LSN.
func (s *Service) atLeast(ctx context.Context, l *Log, lsn fragment.LSN) error {
	err := s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable > lsn })
	if err != nil && ctx.Err() != nil {
		tail, _ := l.Tail()
		return &api.BeyondTailError{LSN: lsn, Tail: tail}
	}
	return err
}

// awaitTail waits until enough accepts the durable tail, also if the log moves to another node. Meanwhile
// the view must not get older than most, unless that is 0. Errors: those of ctx; ErrDeleted, ErrClosed,
// *api.LagError.
func (s *Service) awaitTail(ctx context.Context, l *Log, most time.Duration, enough func(durable fragment.LSN) bool) error {
	s.addReader(l)
	defer s.removeReader(l)
	return s.awaitWatchedTail(ctx, l, most, enough)
}

// awaitWatchedTail is awaitTail for a caller that has called addReader. Nothing else wakes it when the log
// moves between two other nodes.
func (s *Service) awaitWatchedTail(ctx context.Context, l *Log, most time.Duration, enough func(durable fragment.LSN) bool) error {
	for n := 0; ; n++ {
		l.mu.Lock()
		durable, deleted, moved := l.durable, l.deleted, l.moved
		l.mu.Unlock()
		switch {
		case s.tasks.Err() != nil:
			return s.tasks.Err()
		case deleted:
			return fmt.Errorf("log %d: %w", l.id, api.ErrDeleted)
		case enough(durable):
			return nil
		}
		err := s.Load(ctx, l)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			n = 0
		case errors.Is(err, ErrEvicted), !errors.Is(err, api.ErrUnavailable) && !errors.Is(err, api.ErrMoved):
			return err
		}
		if tail, err := l.Tail(); err == nil && enough(tail) {
			return nil
		}
		if err := s.fresh(ctx, l, most); err != nil {
			return err
		}
		if err := s.awaitMove(ctx, l, moved, s.recheckAfter(l, err, n, most)); err != nil {
			return err
		}
	}
}

// recheckAfter returns how long awaitTail waits before it checks an unchanged tail again. 0 means no
// limit.
func (s *Service) recheckAfter(l *Log, err error, n int, most time.Duration) time.Duration {
	switch {
	case err != nil:
		return followBackoff.Delay(n)
	case most > 0:
		return max(most-s.age(l), time.Millisecond)
	}
	return 0
}

// awaitMove waits until a log's tail may have moved, or some time has passed.
func (s *Service) awaitMove(ctx context.Context, l *Log, moved <-chan struct{}, timeout time.Duration) error {
	if f := l.following(); f != nil {
		leave := f.enterAtTail(l)
		defer leave()
	}
	var again <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(timeout)
		defer t.Stop()
		again = t.C
	}
	select {
	case <-moved:
	case <-again:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
