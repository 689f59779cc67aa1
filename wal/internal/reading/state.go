package reading

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
)

// complete is view, with all that was durable at the call: so it holds an attachment
// to its end, once View shows that the log was detached.
func (s *Service) complete(ctx context.Context, e fragment.Epoch) (chains.View, error) {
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

// Load makes l.durable known, for reads: of a log on a chain of this node it
// is; of one on another node's, that chain is followed for it; of one that
// nobody writes, the chains that held it last tell. It takes the gate.
func (s *Service) Load(ctx context.Context, l *Log) error {
	return s.meta.RetryStale(ctx, func() error { return s.tryLoad(ctx, l) })
}

func (s *Service) tryLoad(ctx context.Context, l *Log) error {
	for {
		if l.home() != nil {
			return nil // also while that is being sealed, and after a failure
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

// StateOf tells where a log stands that is attached nowhere, or elsewhere, by
// what is durable of it. If nothing of the log is on the chain of its last
// extent, it stands where that extent begins, and its producers are those of the
// extent before. empty says that the last extent holds nothing: if the log is
// attached nowhere, so that the next may replace it.
func (s *Service) StateOf(ctx context.Context, m *fsm.Log) (state fragment.LogState, empty bool, err error) {
	end := m.OwnFirst()
	for i := len(m.Extents) - 1; i >= 0; i-- {
		x := m.Extents[i]
		end = max(end, x.First, x.End)
		st, ok, err := s.stateOn(ctx, m, x)
		if err != nil {
			return fragment.LogState{}, false, err
		}
		if ok && st.Attachment >= x.Attachment {
			st.End = max(st.End, end)
			return st.Clone(), empty, nil
		}
		empty = empty || i == len(m.Extents)-1 && x.End == 0
	}
	return fragment.LogState{Log: m.ID, End: end}, empty, nil
}

// stateOn tells where a log stood at the end of its attachment on a chain: one that
// is sealed, or that it was detached from; or that it is attached to, elsewhere:
// then where it stands, of which nothing may be durable yet.
func (s *Service) stateOn(ctx context.Context, m *fsm.Log, x fsm.Extent) (fragment.LogState, bool, error) {
	v, err := s.complete(ctx, x.Epoch)
	if err != nil {
		return fragment.LogState{}, false, err
	}
	st, ok, err := s.reader.State(ctx, v.View, m.ID)
	if err != nil {
		return fragment.LogState{}, false, chains.StoreError(err, "read where log %q ends", m.Name)
	}
	// All below x.End was durable when the log was detached; 0: it was not.
	if v.Sealed == nil && x.End != 0 && (!ok || st.Attachment < x.Attachment || st.End < x.End) {
		return st, ok, fmt.Errorf("%w: chain %d is not known up to LSN %d of log %q, where that was detached from it", api.ErrUnavailable, uint64(x.Epoch), x.End, m.Name)
	}
	return st, ok, nil
}
