package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// errSilent: only the log's writer can tell, and it does not answer.
var errSilent = fmt.Errorf("%w: the log's writer does not answer, and may live", api.ErrUnavailable)

// silentPause is after how long a writer that did not answer is asked again.
const silentPause = 50 * time.Millisecond

// newest makes what is known of a log as new as the call, also if another node
// writes it. Its writer tells, or else the bucket: what is durable there may be
// more than the writer knows of.
func (s *Service) newest(ctx context.Context, l *log) error {
	_, err := s.newestPatiently(ctx, l, false)
	return err
}

// linear returns a tail that a log had at some moment after the call, never one
// that the log's writer may still contradict. So while that may live and does not
// answer, it waits until the writer's chain is being sealed.
func (s *Service) linear(ctx context.Context, l *log) (fragment.LSN, error) {
	return s.newestPatiently(ctx, l, true)
}

// newestPatiently repeats newestBy for a while if it needs a writer that does not answer.
func (s *Service) newestPatiently(ctx context.Context, l *log, writer bool) (fragment.LSN, error) {
	for began := time.Now(); ; {
		tail, err := s.newestBy(ctx, l, writer)
		if !is(errSilent)(err) || time.Since(began) >= attachPatience || retry.Sleep(ctx, silentPause) != nil {
			return tail, err
		}
	}
}

// newestBy does the work of newest, and of linear: with errSilent where only the
// writer's word will do.
func (s *Service) newestBy(ctx context.Context, l *log, writer bool) (fragment.LSN, error) {
	for {
		st, err := s.stand(l.id)
		if err != nil {
			return 0, err
		}
		if st.chain != nil && st.mine == nil && l.home() == nil {
			if tail, done, err := s.newestThere(ctx, l, st, writer); done || err != nil {
				return tail, err
			}
			continue
		}
		began := time.Now()
		switch err := s.retryStale(ctx, func() error { return s.current(ctx, l) }); {
		case err == nil:
			l.surely(began)
			return l.tail()
		case !typed[*api.ElsewhereError](err): // or it is written elsewhere since
			return 0, err
		}
	}
}

// newestThere is newestBy for a log that is on a chain which this node does not
// write. False: things have changed.
func (s *Service) newestThere(ctx context.Context, l *log, st stand, writer bool) (tail fragment.LSN, done bool, err error) {
	silent := fmt.Errorf("log %q is on chain %d of node %s", l.name, uint64(st.chain.Epoch), st.chain.Node)
	if s.elsewhere(st) != nil && s.cfg.Peers != nil {
		began := time.Now()
		tail, err = l.asks.do(ctx, s, func() (fragment.LSN, error) { return s.ask(l) })
		if err == nil {
			if err = s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= tail }); err == nil {
				l.surely(began)
			}
			return tail, err == nil, err
		}
		silent = fmt.Errorf("ask node %s for the tail of log %q: %w", st.chain.Node, l.name, err)
		if ctx.Err() != nil {
			return 0, false, fmt.Errorf("%w: %w", api.ErrUnavailable, silent)
		}
	}
	began := time.Now()
	now, err := s.confirmedThere(ctx, l)
	switch {
	case now.chain == nil:
		return 0, false, err
	case writer && now.chain.State == fsm.ChainOpen && now.chain.Epoch == st.chain.Epoch:
		return 0, false, fmt.Errorf("%w: %w", errSilent, silent)
	case writer && now.chain.State == fsm.ChainOpen:
		return 0, false, nil // another one to ask
	}
	if done, err = s.newestInBucket(ctx, l, now, began); !done {
		return 0, false, err
	}
	tail, err = l.tail()
	return tail, err == nil, err
}

// confirmedThere says where a log stood at some moment after the call, if that is on
// a chain which this node does not write; otherwise there is no chain.
func (s *Service) confirmedThere(ctx context.Context, l *log) (stand, error) {
	if err := s.confirm(ctx); err != nil {
		return stand{}, err
	}
	st, err := s.stand(l.id)
	if err != nil || st.mine != nil {
		return stand{}, err
	}
	return st, nil
}

// newestInBucket makes what is known of a log as new as began by what is in the
// bucket: what was acknowledged before the metadata were asked is on the chain that
// they named, or on an earlier one, and durable. False: things have changed.
func (s *Service) newestInBucket(ctx context.Context, l *log, st stand, began time.Time) (done bool, err error) {
	if st.chain.Kind == fsm.KindJournal {
		return false, s.awaitJournalSeal(ctx, l, st.chain)
	}
	f, err := s.follow(st.chain)
	if err == nil {
		err = f.sync(ctx)
	}
	if err != nil {
		return false, unlessOver(err)
	}
	if err := s.load(ctx, l); err != nil {
		return false, err
	}
	if done = l.hears(f, st.last.Attachment); done {
		l.surely(began)
	}
	return done, nil
}

// ask asks the node that writes a log for its tail. That catches up first with
// what is known here: this node may have seen in the bucket what the writer does
// not know of yet.
func (s *Service) ask(l *log) (fragment.LSN, error) {
	st, err := s.stand(l.id)
	if err != nil {
		return 0, err
	}
	if s.elsewhere(st) == nil {
		return 0, fmt.Errorf("%w: no other node writes log %q any more", api.ErrMoved, l.name)
	}
	known, err := l.tail()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(s.ctx, askPatience)
	defer cancel()
	return s.cfg.Peers.Tail(ctx, st.chain.Node, l.id, known)
}
