package chains

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/wal/api"
)

// blockedFor is how long a sealer's reason for being blocked is reported. Sealers take turns, and the advice of one
// that no longer tries would become outdated.
const blockedFor = time.Minute

// blockedError is the reason why an attempt to fence the journals did not let this node seal a chain.
type blockedError struct {
	error
	at time.Time
}

func (e *blockedError) Unwrap() error { return e.error }

// Blocked says why this node could not seal some chains lately.
func (s *Set) Blocked() map[fragment.Epoch]error {
	j := &s.journals
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.blocked, func(_ fragment.Epoch, err error) bool {
		b, ok := errors.AsType[*blockedError](err)
		return ok && time.Since(b.at) > blockedFor
	})
	return maps.Clone(j.blocked)
}

// journalTail returns the records that the sealer of a chain needs; nil for a bucket chain.
// attached says that logs are on the chain. Errors: *journal.TooFewError.
func (s *Set) journalTail(ctx context.Context, c *fsm.Chain, attached bool) (*segment.Tail, error) {
	if c.Kind != fsm.KindJournal {
		return nil, nil
	}
	mine := s.Get(c.Epoch)
	if mine != nil {
		// A stopped writer sends nothing more, so it holds every record that can ever commit.
		mine.Writer.Stop()
		return segment.TailOf(mine.journal.Held()), nil
	}
	if len(c.JournalBuckets) > 0 && !attached {
		return segment.TailOf(journal.Held{Intact: true}), nil // no log needs its records, and the sweep fences it
	}
	if s.cfg.Journals == nil {
		return nil, fmt.Errorf("seal chain %d: it has journals, and this node cannot reach any", uint64(c.Epoch))
	}
	held, err := s.recoverJournals(ctx, c)
	var running error
	if attached && ctx.Err() == nil {
		running = s.cfg.Journals.CheckGone(c.Journals, err)
	}
	if now, ok := s.meta.Chain(c.Epoch); ok && now.LossAccepted {
		c = now // the loss was accepted while this attempt waited
	}
	s.journals.mu.Lock()
	defer s.journals.mu.Unlock()
	delete(s.journals.blocked, c.Epoch)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case running != nil:
		// Also after the loss was accepted: a node that has returned may have the entries.
		s.journals.blocked[c.Epoch] = &blockedError{running, time.Now()}
		return nil, running
	case c.LossAccepted:
		s.cfg.Logger.Error("seal a chain without enough journals; acknowledged entries may be lost", "chain", c.Epoch, "err", err)
	case !attached:
		held = journal.Held{Intact: true} // no log needs its records
	default:
		err = withAdvice(err, c)
		s.journals.blocked[c.Epoch] = &blockedError{err, time.Now()}
		return nil, err
	}
	return segment.TailOf(held), nil
}

// withAdvice adds what an operator can do about a chain that has too few journals.
func withAdvice(short error, c *fsm.Chain) error {
	if len(c.JournalBuckets) > 0 {
		return fmt.Errorf("%w; name the missing buckets in journal_buckets, and make them reachable and writable; if they are lost, see wpd cluster accept-loss %d", short, uint64(c.Epoch))
	}
	return fmt.Errorf("%w (members: %v); start the missing nodes; if their journals are gone, see wpd cluster accept-loss %d", short, c.Journals, uint64(c.Epoch))
}

// CheckJournalsGone refuses to accept the loss of a journal whose node still runs, or of buckets that answer.
func (s *Set) CheckJournalsGone(ctx context.Context, e fragment.Epoch) error {
	c, ok := s.meta.Chain(e)
	if !ok || c.Kind != fsm.KindJournal || c.State != fsm.ChainSealing || s.cfg.Journals == nil {
		return nil // the state machine refuses the command with the reason
	}
	if last := s.Blocked()[e]; last != nil && s.cfg.Journals.CheckGone(c.Journals, last) == nil {
		return nil
	}
	// A running node may have answered since, or this node may not have asked yet.
	_, short := s.recoverJournals(ctx, c)
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: ask for the journals of chain %d: %w", api.ErrUnavailable, uint64(e), err)
	}
	if short == nil && len(c.JournalBuckets) > 0 { // a sealer that does not reach them would give their entries up
		return fmt.Errorf("%w: nothing is lost: this node reaches enough journal buckets of chain %d, and seals it at its turn", api.ErrForbidden, uint64(e))
	}
	if err := s.cfg.Journals.CheckGone(c.Journals, short); err != nil {
		return fmt.Errorf("%w: %w", api.ErrForbidden, err)
	}
	return nil
}

// sealEarlier seals a chain of an earlier boot while the node starts. A journal chain gets one
// try: its other members may be down, and the node's other logs must not wait for them.
// A stateless node fails instead. Programs replay their logs at its start, and a plain read would end too early.
func (s *Set) sealEarlier(ctx context.Context, c *fsm.Chain) error {
	err := s.seal(ctx, c)
	if errs.Has[*journal.TooFewError](err) && !s.cfg.Stateless {
		s.cfg.Logger.Warn("a chain of an earlier boot cannot be sealed yet; its logs wait", "chain", c.Epoch, "err", err)
		return nil // Watch keeps trying
	}
	return err
}
