package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// await waits until the tail is past next. With Until, it also returns when no
// earlier entry can come any more.
func (st *stream) await(ctx context.Context, behind func(fragment.LSN) bool) error {
	s, l, most := st.s, st.l, st.r.Level.MaxLag
	if st.r.Until == 0 {
		return s.awaitWatchedTail(ctx, l, most, behind)
	}
	// Entries carry the wall clock, which may be set back while a timer runs.
	for until := s.endOfWaiting(st.r.Until); time.Now().Before(until); {
		timed, cancel := context.WithDeadline(ctx, until)
		err := s.awaitWatchedTail(timed, l, most, behind)
		expired := timed.Err() != nil && ctx.Err() == nil
		cancel()
		if !expired {
			return err
		}
	}
	for n := 0; ; n++ {
		if err := s.tasks.Err(); err != nil {
			return err
		}
		err := s.awaitAssigned(ctx, l, st.next)
		if !errors.Is(err, api.ErrUnavailable) && !errors.Is(err, api.ErrMoved) {
			return err
		}
		if err := s.fresh(ctx, l, most); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, followBackoff.Delay(n)); err != nil {
			return err
		}
	}
}

// awaitAssigned makes the entry at lsn known here if the log's writer accepted it before
// the call. Such an entry has its time already, although it may not be durable yet.
func (s *Service) awaitAssigned(ctx context.Context, l *Log, lsn fragment.LSN) error {
	tail, err := s.Linear(ctx, l)
	if err != nil || tail > lsn {
		return err
	}
	st, err := s.chains.Locate(l.id)
	switch {
	case err != nil:
		return err
	case st.Chain != nil && st.Chain.State != fsm.ChainOpen:
		return fmt.Errorf("%w: chain %d is being sealed", api.ErrUnavailable, uint64(st.Chain.Epoch))
	case s.chains.Elsewhere(st) != nil && s.cfg.Peers != nil:
		asking, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if _, err = s.cfg.Peers.Tail(asking, st.Chain.Node, l.id, lsn+1); err != nil {
			return fmt.Errorf("%w: ask node %s for the tail of log %q: %w", api.ErrUnavailable, st.Chain.Node, l.name, err)
		}
	default:
		if err := s.AwaitLanded(ctx, l, lsn+1); err != nil {
			return err
		}
	}
	_, err = s.Linear(ctx, l)
	return err
}
