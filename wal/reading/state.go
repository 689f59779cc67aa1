package reading

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// complete is readable, with everything that was durable at the call. So if the metadata showed that a log
// was detached, the view holds that attachment to its end.
func (s *Service) complete(ctx context.Context, e fragment.Epoch) (chains.View, error) {
	for {
		v, f, err := s.readable(ctx, e)
		if err == nil && f != nil {
			err = f.sync(ctx)
		}
		if !errors.Is(err, errUnfollowed) {
			return v, err
		}
	}
}

// Load makes l.durable known for reads. For a log on this node's chain it is known already. For a log on
// another node's chain, Load follows that chain. For a log without a writer, it reads the chains that held
// the log last, and takes the log's gate.
func (s *Service) Load(ctx context.Context, l *Log) error {
	return s.meta.RetryStale(ctx, func() error { return s.tryLoad(ctx, l) })
}

func (s *Service) tryLoad(ctx context.Context, l *Log) error {
	for {
		if l.home() != nil || l.transient {
			return nil // also while that is being sealed, and after a failure
		}
		if l.isEvicted() {
			return ErrEvicted
		}
		st, err := s.chains.Locate(l.id)
		var done bool
		switch {
		case err != nil:
		case st.Mine == nil && st.Chain != nil:
			done, err = s.loadFollowed(ctx, l, st)
		default:
			done, err = l.writer.Load(ctx, st)
		}
		if done || err != nil {
			return err
		}
	}
}

// StateOf returns the durable state of a log that is detached, or attached at another node. If the chain
// of its last extent holds nothing of the log, the log ends where that extent begins, and has the
// producers of the extent before. empty reports that the last extent holds nothing, so that the next
// extent of a detached log may replace it. The state has no Attachment if no chain holds anything of the log.
func (s *Service) StateOf(ctx context.Context, m *fsm.Log) (state fragment.LogState, empty bool, err error) {
	return s.stateIn(ctx, m, s.complete)
}

// viewer returns a view of a chain.
type viewer func(context.Context, fragment.Epoch) (chains.View, error)

// stateIn is StateOf, as far as the views of the chains know.
func (s *Service) stateIn(ctx context.Context, m *fsm.Log, view viewer) (state fragment.LogState, empty bool, err error) {
	end := m.OwnFirst()
	m = m.Unpacked()
	for i := len(m.Extents) - 1; i >= 0; i-- {
		x := m.Extents[i]
		end = max(end, x.First, x.End)
		st, ok, err := s.stateOn(ctx, m, x, view)
		if err != nil {
			return fragment.LogState{}, false, err
		}
		if ok && st.Attachment >= x.Attachment {
			st.End = max(st.End, end)
			return st.Clone(), empty, nil
		}
		empty = empty || i == len(m.Extents)-1 && x.End == 0
	}
	if m.Fork != nil && s.cfg.Inherited != nil {
		if state, err = s.cfg.Inherited(ctx, m); err != nil {
			return fragment.LogState{}, false, err
		}
	}
	state.Log, state.End = m.ID, end
	return state, empty, nil
}

// stateOn returns a log's state at the end of its attachment on a chain that is sealed, or from which the
// log was detached. If the log is still attached there, at another node, it returns the current state, and
// nothing may be durable yet.
func (s *Service) stateOn(ctx context.Context, m *fsm.Log, x fsm.Extent, view viewer) (fragment.LogState, bool, error) {
	v, err := view(ctx, x.Epoch)
	if err != nil {
		return fragment.LogState{}, false, err
	}
	st, ok, err := s.reader.State(ctx, v.View, m.ID)
	if err != nil {
		return fragment.LogState{}, false, chains.StoreError(err, "read where log %q ends", m.Name)
	}
	// Everything below x.End was durable when the log was detached. x.End is 0 if the log was not detached.
	if v.Sealed == nil && x.End != 0 && (!ok || st.Attachment < x.Attachment || st.End < x.End) {
		return st, ok, fmt.Errorf("%w: chain %d is not known up to LSN %d of log %q, where that was detached from it", api.ErrUnavailable, uint64(x.Epoch), x.End, m.Name)
	}
	return st, ok, nil
}
