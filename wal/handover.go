package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// Release gives up a log, so that the next node that is asked for it can attach it. The accepted batches become durable and
// are acknowledged, and the log is detached from this node's chain. Appends and OpenProducer calls that wait in the
// meantime get api.ErrMoved. If this node crashes halfway, an ordinary takeover follows.
//
// It returns nil if this node does not write the log. Errors: ErrDeleted, ErrNotFound, ErrUnavailable. After ErrUnavailable
// the log is not released, though the release may still complete if the cause was the end of ctx.
func (s *Service) Release(ctx context.Context, id fragment.LogID) error {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if err := l.gate.lock(ctx); err != nil {
		return err
	}
	c, err := s.ownChain(ctx, l)
	if c == nil || err != nil {
		l.gate.unlock()
		return err
	}
	_, err = whileDrained(ctx, s, l, fmt.Sprintf("hand log %q over", l.name), func() (none struct{}, err error) {
		if err = s.detach(l, c); err == nil {
			l.mu.Lock()
			l.handovers++ // before the gate is unlocked, so that waiting calls do not attach the log again
			l.mu.Unlock()
		}
		return none, err
	})
	if errors.Is(err, api.ErrUnavailable) && !c.Alive() {
		return s.chains.AwaitSeal(ctx, c.Epoch) // the seal releases the log too
	}
	return err
}

// ownChain returns the chain of this node that a log is attached to, or nil. If that chain is being sealed, it waits for
// the seal. The caller holds the gate.
func (s *Service) ownChain(ctx context.Context, l *log) (*chains.Chain, error) {
	for {
		st, err := s.chains.Locate(l.id)
		switch c := l.currentChain(); {
		case err != nil:
			return nil, err
		case st.Mine != nil && c == st.Mine:
			return c, nil
		case st.Mine != nil:
			err = s.adopt(ctx, l, st)
		case st.Chain != nil && st.Chain.Node == s.meta.Self.Node:
			err = s.chains.AwaitSeal(ctx, st.Chain.Epoch)
		default:
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// detach ends a log's attachment to a chain of this node. The caller holds the gate and has blocked appends, and all
// accepted batches are durable. It returns nil only if the log is detached.
func (s *Service) detach(l *log, c *chains.Chain) error {
	l.mu.Lock()
	attachment, end := l.attachment, l.assigned
	l.mu.Unlock()
	_, err := s.meta.ProposeUntilKnown(fsm.NewDetach(l.id, attachment, end))
	switch {
	case err == nil, errs.Has[*fsm.StaleError](err): // stale: an earlier attempt detached it, and it was attached again
		s.cfg.Logger.Debug("log detached", "log", l.name, "chain", c.Epoch, "attachment", attachment, "end", end)
		l.keepRecordTimes(c)
		l.detached()
		if c.Log != 0 {
			s.chains.Retire(c)
		}
		return nil
	case errs.Has[*fsm.ChainStateError](err):
		s.chains.Over(c, segment.ErrSealed) // the seal ends the attachment
		return fmt.Errorf("%w: detach log %q: %w", api.ErrUnavailable, l.name, err)
	case errors.Is(err, fsm.ErrNotFound):
		s.logs.forget(l)
	}
	return fmt.Errorf("detach log %q: %w", l.name, metadata.Harmless(metadata.Refusal(err)))
}

// SetDraining sets whether this node refuses to attach further logs. Attached logs stay.
func (s *Service) SetDraining(draining bool) { s.draining.Store(draining) }

// ReleaseAll sets the node to draining and releases all its logs, up to parallel at a time and the busiest first. It
// returns when no log is left. If ctx ends first, the error gives the number of remaining logs and the error of one of
// them.
func (s *Service) ReleaseAll(ctx context.Context, parallel int) error {
	s.SetDraining(true)
	for n := 0; s.logs.writesAny(); n++ {
		if n > 0 && !s.tasks.Pause(n) {
			return api.ErrClosed
		}
		logs := slices.SortedFunc(s.Owned(), func(a, b Owned) int { return cmp.Compare(b.BytesPerSec, a.BytesPerSec) })
		errs := make([]error, len(logs))
		var g errgroup.Group
		g.SetLimit(max(parallel, 1))
		for i, l := range logs {
			g.Go(func() error {
				if err := s.Release(ctx, l.Log); err != nil && !errors.Is(err, api.ErrNotFound) {
					errs[i] = err
				}
				return nil
			})
		}
		_ = g.Wait() // the errors are in errs
		if ctx.Err() == nil {
			// In every round, because calls keep resuming evicted logs.
			if err := s.chains.ReleaseEvicted(ctx); err != nil {
				return fmt.Errorf("hand all logs over: %w", err)
			}
			continue
		}
		errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
		if len(errs) == 0 {
			return fmt.Errorf("hand all logs over: %w", ctx.Err())
		}
		return fmt.Errorf("hand all logs over: %d are left, the first: %w: %w", len(errs), errs[0], ctx.Err())
	}
	return nil
}

// releasesAtOnce is how many logs Close hands over at a time, and handOverMax
// bounds the time for that.
const (
	releasesAtOnce = 64
	handOverMax    = 15 * time.Second
)

// handOver releases this node's logs to the other nodes, using at most half of the time that ctx has left. The seal
// releases the rest. It does nothing if the service is draining: that has already tried and accepts no more calls, and the
// seal releases all logs in one step.
func (s *Service) handOver(ctx context.Context) {
	if s.cfg.Peers == nil || ctx.Err() != nil || s.tasks.Closed() || s.draining.Load() {
		return
	}
	patience := handOverMax
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.ReleaseAll(ctx, releasesAtOnce); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		s.cfg.Logger.Warn("hand all logs over before the end; the seals do it", "err", err)
	}
}
