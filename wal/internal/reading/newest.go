package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

// errSilent: only the log's writer can tell, and it does not answer.
var errSilent = fmt.Errorf("%w: the log's writer does not answer, but may still be running", api.ErrUnavailable)

// silentPause is after how long a writer that did not answer is asked again.
const silentPause = 50 * time.Millisecond

// Newest makes what is known of a log as new as the call, also if another node
// writes it. Its writer tells, or else the bucket: what is durable there may be
// more than the writer knows of.
func (s *Service) Newest(ctx context.Context, l *Log) error {
	_, err := s.newestPatiently(ctx, l, false)
	return err
}

// Linear returns a tail that a log had at some moment after the call, never one
// that the log's writer may still contradict. So while that may live and does not
// answer, it waits until the writer's chain is being sealed.
func (s *Service) Linear(ctx context.Context, l *Log) (fragment.LSN, error) {
	return s.newestPatiently(ctx, l, true)
}

// newestPatiently repeats newestBy for a while if it needs a writer that does not answer.
func (s *Service) newestPatiently(ctx context.Context, l *Log, writer bool) (fragment.LSN, error) {
	for began := time.Now(); ; {
		tail, err := s.newestBy(ctx, l, writer)
		if !errors.Is(err, errSilent) || time.Since(began) >= metadata.Timeout || retry.Sleep(ctx, silentPause) != nil {
			return tail, err
		}
	}
}

// newestBy does the work of newest, and of linear: with errSilent where only the
// writer's word will do.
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
			l.surely(began)
			return l.Tail()
		case !errs.Has[*api.ElsewhereError](err): // or it is written elsewhere since
			return 0, err
		}
	}
}

// newestThere is newestBy for a log that is on a chain which this node does not
// write. False: things have changed.
func (s *Service) newestThere(ctx context.Context, l *Log, st chains.Location, writer bool) (tail fragment.LSN, done bool, err error) {
	silent := fmt.Errorf("log %q is on chain %d of node %s", l.name, uint64(st.Chain.Epoch), st.Chain.Node)
	if s.chains.Elsewhere(st) != nil && s.cfg.Peers != nil {
		began := time.Now()
		tail, err = l.asks.do(ctx, s.tasks, func() (fragment.LSN, error) { return s.ask(l) })
		if err == nil {
			if err = s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= tail }); err == nil {
				l.surely(began)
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

// confirmedThere says where a log stood at some moment after the call, if that is on
// a chain which this node does not write; otherwise there is no chain.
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

// newestInBucket makes what is known of a log as new as began by what is in the
// bucket: what was acknowledged before the metadata were asked is on the chain that
// they named, or on an earlier one, and durable. False: things have changed.
func (s *Service) newestInBucket(ctx context.Context, l *Log, st chains.Location, began time.Time) (done bool, err error) {
	if st.Chain.Kind == fsm.KindJournal {
		return false, s.awaitJournalSeal(ctx, l, st.Chain)
	}
	f, err := s.follow(st.Chain)
	if err == nil {
		err = f.sync(ctx)
	}
	if err != nil {
		return false, unlessOver(err)
	}
	if err := s.Load(ctx, l); err != nil {
		return false, err
	}
	if done = l.hears(f, st.Last.Attachment); done {
		l.surely(began)
	}
	return done, nil
}

// ask asks the node that writes a log for its tail. That catches up first with
// what is known here: this node may have seen in the bucket what the writer does
// not know of yet.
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
	ctx, cancel := context.WithTimeout(s.tasks.Context(), askPatience)
	defer cancel()
	return s.cfg.Peers.Tail(ctx, st.Chain.Node, l.id, known)
}
