package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/journal"
	"github.com/wpd-io/wpd/segment"
)

// fenceTimeout bounds one round of asking a chain's members for their journals.
const fenceTimeout = 15 * time.Second

// journalTail returns the records that the sealer of a chain needs; nil for a bucket chain.
// attached says that logs are on the chain. Errors: *journal.TooFewError.
func (s *Service) journalTail(ctx context.Context, c *fsm.Chain, attached bool) (*segment.Tail, error) {
	if c.Kind != fsm.KindJournal {
		return nil, nil
	}
	s.mu.RLock()
	mine := s.chains[c.Epoch]
	s.mu.RUnlock()
	if mine != nil {
		// A stopped writer sends nothing more, so it holds every record that can ever commit.
		mine.writer.Stop()
		return segment.TailOf(mine.journal.Held()), nil
	}
	if s.cfg.Journals == nil {
		return nil, fmt.Errorf("seal chain %d: it has journals, and this node cannot reach any", uint64(c.Epoch))
	}
	fencing, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	held, err := journal.Recover(fencing, c.Epoch, s.cfg.Journals.Members(c.Journals))
	s.journals.mu.Lock()
	defer s.journals.mu.Unlock()
	delete(s.journals.blocked, c.Epoch)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case c.LossAccepted:
		s.cfg.Logger.Error("seal a chain without enough journals; acknowledged entries may be lost", "chain", c.Epoch, "err", err)
	case !attached:
		held = journal.Held{Intact: true} // no log needs its records
	default:
		err = fmt.Errorf("%w (members: %v)", err, c.Journals)
		s.journals.blocked[c.Epoch] = err
		return nil, fmt.Errorf("%w; start the missing nodes, or give up their entries with: wpd cluster accept-loss %d", err, uint64(c.Epoch))
	}
	return segment.TailOf(held), nil
}

// sealEarlier seals a chain of an earlier boot while the node starts. A journal chain gets one
// try: its other members may be down, and the node's other logs must not wait for them.
func (s *Service) sealEarlier(ctx context.Context, c *fsm.Chain) error {
	err := s.seal(ctx, c)
	if typed[*journal.TooFewError](err) {
		s.cfg.Logger.Warn("a chain of an earlier boot cannot be sealed yet; its logs wait", "chain", c.Epoch, "err", err)
		return nil // watchChains goes on
	}
	return err
}
