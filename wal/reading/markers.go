package reading

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A transaction that is open at a linearizable tail gets its marker beyond that tail. The reader's next step may be
// an append on the condition that the log ends at its position. So the read goes on over such markers, but returns
// no entry from beyond its tail.

// readOnlyMarkerWait is how long a read-only instance waits for a marker that a read's level needs.
const readOnlyMarkerWait = 5 * time.Second

// awaitMarkerOrWriter is awaitTransactionEnd, but gives up at a read-only instance. That cannot end the transaction, and
// no writer may be running.
func (s *Service) awaitMarkerOrWriter(ctx context.Context, l *Log, first fragment.LSN, lagMax time.Duration) error {
	if !s.meta.ReadOnly {
		return s.awaitTransactionEnd(ctx, l, first, lagMax)
	}
	waiting, cancel := context.WithTimeout(ctx, readOnlyMarkerWait)
	defer cancel()
	err := s.awaitTransactionEnd(waiting, l, first, lagMax)
	if err != nil && waiting.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: log %q has an open transaction at LSN %d, which may be acknowledged already; only the writer can end it, and has not within %v",
			api.ErrUnavailable, l.name, first, readOnlyMarkerWait)
	}
	return err
}

// awaitTransactionEnd waits until the transaction at an LSN has ended, and the tail is past its marker.
func (s *Service) awaitTransactionEnd(ctx context.Context, l *Log, first fragment.LSN, lagMax time.Duration) error {
	var version fragment.LSN // of the first state in which it has ended
	return s.awaitTail(ctx, l, lagMax, func(durable fragment.LSN) bool {
		if state := l.Txns(); version == 0 && !visibility.Undecided(state, first) {
			version = state.Version
		}
		return version != 0 && durable >= version
	})
}

// awaitEarlier makes a linearizable read to the end of an exclusive log wait for the open transactions before its start,
// which it will not meet. Its caller may be the next primary.
func (s *Service) awaitEarlier(ctx context.Context, l *Log, m *fsm.Log, r api.ReadRequest, start, tail fragment.LSN) error {
	exclusive := m.Generation != 0 && !m.Released
	readsToEnd := r.To == 0 || r.To > tail
	if !exclusive || !readsToEnd || !r.Level.Linearizable || r.Uncommitted {
		return nil
	}
	var waited time.Duration
	for _, o := range l.Txns().AllOpen() {
		if o.First >= start {
			break
		}
		if err := s.awaitPromised(ctx, l, o.First, r, &waited); err != nil {
			return err
		}
	}
	return nil
}

// hasLaterMarkers reports whether a transaction that has begun before a tail may have its marker beyond it.
func (l *Log) hasLaterMarkers(tail fragment.LSN) bool {
	state := l.Txns()
	return state != nil && (state.Stable(tail) < tail || state.Version > tail)
}

// extendOverMarkers moves the end of a stream that has reached its linearizable tail past the log's last marker.
// From there on, the stream ends at the first LSN that it cannot skip.
func (st *stream) extendOverMarkers(ctx context.Context) error {
	end := min(st.l.Txns().Version, st.askedTo)
	if err := st.s.awaitTail(ctx, st.l, 0, func(durable fragment.LSN) bool { return durable >= end }); err != nil {
		return err
	}
	st.markersDue = false
	st.skipsFrom = st.r.To
	st.r.To = max(st.r.To, end)
	return nil
}

// onlySkips reports whether the stream is beyond its linearizable tail.
func (st *stream) onlySkips() bool { return st.skipsFrom != 0 && st.next >= st.skipsFrom }

// linearWithTxns raises a linearizable tail of a log that has had transactions, so that it has all markers of the
// returned state. A state is published before its tail.
func (s *Service) linearWithTxns(ctx context.Context, l *Log, tail fragment.LSN) (fragment.LSN, *fragment.TxnState, error) {
	state := l.Txns()
	if state.Version <= tail {
		return tail, state, nil
	}
	if err := s.awaitTail(ctx, l, 0, func(durable fragment.LSN) bool { return durable >= state.Version }); err != nil {
		return 0, nil, err
	}
	_, err := s.Linear(ctx, l) // the writer catches up with this node
	return state.Version, state, err
}
