package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// chainView is a chain as far as it can be read, with the metadata that it was made from.
type chainView struct {
	segment.View
	meta notedChain
}

// view returns a chain as far as it can be read: by its indexes once its seal
// is committed, before that by what this process knows of it, if it does.
// Errors: errStale if the chain is retired, because then no log has an extent on it any more.
func (s *Service) view(e fragment.Epoch) (chainView, error) {
	c := s.note(e)
	switch {
	case c.Chain == nil:
		return chainView{}, fmt.Errorf("chain %d is not in the metadata", uint64(e))
	case c.Retired:
		return chainView{}, fmt.Errorf("%w: chain %d is retired", errStale, uint64(e))
	}
	v := chainView{meta: c}
	v.Fresh = func(ctx context.Context) error { return s.checkFresh(ctx, c) }
	s.mu.RLock()
	mine := s.chains[e]
	s.mu.RUnlock()
	if mine != nil && c.State != fsm.ChainSealed {
		v.Chain, v.Cuts, v.Open = mine.writer.Chain(), mine.cuts(c.Chain), mine.writer
		return v, nil
	}
	v.Chain, v.Cuts = chainOf(s.cfg.Identity.Cluster, c.Chain), cutsOf(c.Chain)
	if c.State == fsm.ChainSealed {
		v.Sealed = &segment.Cut{From: 1, To: c.Seal.At, Index: segment.Ref(c.Seal.Index)}
		if n := len(c.Cuts); n > 0 {
			v.Sealed.From = c.Cuts[n-1].To
		}
		v.Attached = func() []segment.Stay { return s.attachedTo(e) }
	}
	return v, nil
}

// convertedCuts is the result of cutsOf for one version of a chain's metadata.
type convertedCuts struct {
	of   *fsm.Chain
	cuts []segment.Cut
}

// cuts is cutsOf(m) without a copy for each read at the tail.
func (c *chain) cuts(m *fsm.Chain) []segment.Cut {
	x := c.converted.Load()
	if x == nil || x.of != m {
		x = &convertedCuts{of: m, cuts: cutsOf(m)}
		c.converted.Store(x)
	}
	return x.cuts
}

// complete is view, with all that was durable at the call: so it holds a stay
// to its end, once View shows that the log was detached.
func (s *Service) complete(ctx context.Context, e fragment.Epoch) (chainView, error) {
	for {
		v, f, err := s.readable(ctx, e)
		if err == nil && f != nil {
			err = f.sync(ctx)
		}
		if !errors.Is(err, errOver) {
			return v, err
		}
	}
}
