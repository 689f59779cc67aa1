package reading

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// An unsealed journal chain that has lost its writer may have acknowledged entries that the bucket lacks. No node can
// tell where its logs end until it is sealed, and that takes for ever if too many journals are lost. So a call that
// starts at, ends at or returns such a tail waits for the seal, and fails if it does not come.

// AwaitsSeal returns the journal chain that must be sealed before this node can tell where a log ends.
func (s *Service) AwaitsSeal(l *Log) (fragment.Epoch, bool) {
	if l.home() != nil { // the writer has all entries in memory, also while it seals its chain
		return 0, false
	}
	st, err := s.chains.Locate(l.id)
	if err != nil || !s.lacksJournalWriter(st) {
		return 0, false
	}
	return st.Chain.Epoch, true
}

// lacksJournalWriter reports whether a log is on a journal chain that no node writes.
func (s *Service) lacksJournalWriter(st chains.Location) bool {
	return s.lacksWriter(st) && st.Chain.Kind == fsm.KindJournal
}

// lacksWriter reports whether a log is on an unsealed chain that no node writes.
func (s *Service) lacksWriter(st chains.Location) bool {
	return st.Chain != nil && st.Mine == nil && s.chains.Elsewhere(st) == nil
}

// awaitTakeover returns when the tail of a loaded log includes what a former writer has left in journals.
func (s *Service) awaitTakeover(ctx context.Context, l *Log) error {
	if l.following() == nil {
		return nil
	}
	if e, waits := s.AwaitsSeal(l); waits {
		if err := s.awaitSeal(ctx, l, e); err != nil {
			return err
		}
	}
	return s.Load(ctx, l) // the seal may also have come just before the check
}

// awaitSeal waits for a while until a log's journal chain is sealed.
func (s *Service) awaitSeal(ctx context.Context, l *Log, e fragment.Epoch) error {
	waiting, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	err := s.chains.AwaitSeal(waiting, e)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return errUnsealed(l, e)
	}
	return err
}

func errUnsealed(l *Log, e fragment.Epoch) error {
	return fmt.Errorf("%w: the end of log %q is not known: acknowledged entries may be only in the journals of chain %d, which has no writer and is not sealed; "+
		"wpd status says why; if those journals are lost, see wpd cluster accept-loss %[3]d", api.ErrUnavailable, l.name, uint64(e))
}

// startAfterTakeover is startOf for a read whose start was found by a tail that may be too low. A follower that
// starts some entries early misses nothing. Any other read must not return other entries than it was asked for.
func (s *Service) startAfterTakeover(ctx context.Context, l *Log, r api.ReadRequest, start, tail fragment.LSN) (_, _ fragment.LSN, err error) {
	needsTail := r.From == api.FromTail || r.From == api.FromLast || r.From == api.FromTime && start >= tail
	if !needsTail || r.Follow || l.following() == nil {
		return start, tail, nil
	}
	current, _, err := s.Tail(ctx, l, api.Level{})
	if err != nil || current == tail {
		return start, tail, err
	}
	start, err = s.Position(ctx, l, r, current)
	return start, current, err
}
