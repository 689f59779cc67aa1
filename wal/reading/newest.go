package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// errSilent means that only the log's writer knows the tail, and that it does not answer.
var errSilent = fmt.Errorf("%w: the log's writer does not answer, but may still be running", api.ErrUnavailable)

// silentPause is the delay before a writer that did not answer is asked again.
const silentPause = 50 * time.Millisecond

// Newest updates the view of a log to the time of the call, also if another node writes the log. It asks
// the writer, or else reads the bucket, which may hold more than the writer knows of.
func (s *Service) Newest(ctx context.Context, l *Log) error {
	_, err := s.newestWithRetry(ctx, l, false)
	return err
}

// Linear returns a tail that the log had at some moment after the call, and that its writer cannot
// contradict later. So if the writer may be running but does not answer, Linear waits until the writer's
// chain is being sealed. A read-only instance cannot ask, so its tail may be ahead of the writer's.
func (s *Service) Linear(ctx context.Context, l *Log) (fragment.LSN, error) {
	return s.newestWithRetry(ctx, l, true)
}

// newestWithRetry repeats newestBy for a while if it needs a writer that does not answer.
func (s *Service) newestWithRetry(ctx context.Context, l *Log, writer bool) (fragment.LSN, error) {
	for began := time.Now(); ; {
		tail, err := s.newestBy(ctx, l, writer)
		if !errors.Is(err, errSilent) || time.Since(began) >= metadata.Timeout || retry.Sleep(ctx, silentPause) != nil {
			return tail, err
		}
	}
}

// newestBy implements Newest and, if writer is set, Linear. It returns errSilent if it needs the writer's
// answer and gets none.
func (s *Service) newestBy(ctx context.Context, l *Log, writer bool) (fragment.LSN, error) {
	for {
		st, err := s.chains.Locate(l.id)
		if err != nil {
			return 0, err
		}
		if st.Chain != nil && st.Mine == nil && l.home() == nil {
			if tail, done, err := s.newestThere(ctx, l, st, writer); done || err != nil {
				return tail, err
			}
			continue
		}
		began := time.Now()
		switch err := s.meta.RetryStale(ctx, func() error { return l.writer.Current(ctx) }); {
		case err == nil:
			l.markCurrent(began)
			return l.Tail()
		case !errs.Has[*api.ElsewhereError](err): // otherwise the log has moved, and the loop tries again
			return 0, err
		}
	}
}

// newestThere is newestBy for a log on a chain that this node does not write. If done is false, the state
// has changed and the caller must try again.
func (s *Service) newestThere(ctx context.Context, l *Log, st chains.Location, writer bool) (tail fragment.LSN, done bool, err error) {
	if s.meta.ReadOnly {
		return s.newestWithoutWriter(ctx, l, st)
	}
	silent := fmt.Errorf("log %q is on chain %d of node %s", l.name, uint64(st.Chain.Epoch), st.Chain.Node)
	if s.chains.Elsewhere(st) != nil && s.cfg.Peers != nil {
		began := time.Now()
		tail, err = l.asks.do(ctx, s.tasks, func() (fragment.LSN, error) { return s.ask(l) })
		if err == nil {
			if err = s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= tail }); err == nil {
				l.markCurrent(began)
			}
			return tail, err == nil, err
		}
		silent = fmt.Errorf("ask node %s for the tail of log %q: %w", st.Chain.Node, l.name, err)
		if ctx.Err() != nil {
			return 0, false, fmt.Errorf("%w: %w", api.ErrUnavailable, silent)
		}
	}
	began := time.Now()
	now, err := s.confirmedThere(ctx, l)
	switch {
	case now.Chain == nil:
		return 0, false, err
	case writer && now.Chain.State == fsm.ChainOpen && now.Chain.Epoch == st.Chain.Epoch:
		return 0, false, fmt.Errorf("%w: %w", errSilent, silent)
	case writer && now.Chain.State == fsm.ChainOpen:
		return 0, false, nil // another one to ask
	}
	if done, err = s.newestInBucket(ctx, l, now, began); !done {
		return 0, false, err
	}
	tail, err = l.Tail()
	return tail, err == nil, err
}

// confirmedThere returns the log's location at some moment after the call. The location has no chain
// unless the log is on one that this node does not write.
func (s *Service) confirmedThere(ctx context.Context, l *Log) (chains.Location, error) {
	if err := s.meta.Confirm(ctx); err != nil {
		return chains.Location{}, err
	}
	st, err := s.chains.Locate(l.id)
	if err != nil || st.Mine != nil {
		return chains.Location{}, err
	}
	return st, nil
}

// newestInBucket updates the view of a log to the time began, by reading the bucket. That suffices: every
// entry acknowledged before st was confirmed is durable on its chain or on an earlier one. If done is
// false, the state has changed and the caller must try again.
func (s *Service) newestInBucket(ctx context.Context, l *Log, st chains.Location, began time.Time) (done bool, err error) {
	if st.Chain.Kind == fsm.KindJournal {
		return false, s.awaitJournalSeal(ctx, l, st.Chain)
	}
	f, err := s.follow(st.Chain)
	if err == nil {
		err = f.sync(ctx)
	}
	if err != nil {
		return false, unlessUnfollowed(err)
	}
	if err := s.Load(ctx, l); err != nil {
		return false, err
	}
	if done = l.trackedBy(f, st.Last.Attachment); done {
		l.markCurrent(began)
	}
	return done, nil
}

// ask requests the tail from the log's writer. The writer first catches up to this node's tail, because
// this node may have seen a fragment in the bucket that the writer does not know of yet.
func (s *Service) ask(l *Log) (fragment.LSN, error) {
	st, err := s.chains.Locate(l.id)
	if err != nil {
		return 0, err
	}
	if s.chains.Elsewhere(st) == nil {
		return 0, fmt.Errorf("%w: no other node writes log %q any more", api.ErrMoved, l.name)
	}
	known, err := l.Tail()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(s.tasks.Context(), askTimeout)
	defer cancel()
	return s.cfg.Peers.Tail(ctx, st.Chain.Node, l.id, known)
}
