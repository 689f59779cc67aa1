package subscriptions

import (
	"context"
	"errors"
	"fmt"
)

// Maintain forgets what the trash no longer has, gives each shard the durability of its sources, and trims its log to
// the newest snapshot. It handles the shards that this node coordinates, and stores nothing if none has changed.
func (s *Service) Maintain(ctx context.Context) error {
	var failed []error
	for shard, sh := range s.shards.Choose(false) {
		c, err := s.coordinator(ctx, shard, sh.Log)
		if err == nil {
			err = c.maintain(ctx)
		}
		if err != nil && !errors.Is(err, errNotCoordinator) {
			failed = append(failed, fmt.Errorf("%s: %w", sh.Name, err))
		}
	}
	return errors.Join(failed...)
}

func (c *coordinator) maintain(ctx context.Context) error {
	if err := c.lock(); err != nil {
		return err
	}
	journal := false
	for _, s := range c.subscriptions {
		s.prune()
		if l := c.logOf(s.log); l != nil && l.Config.Journal != s.journal {
			s.journal = l.Config.Journal
			s.touch()
		}
		journal = journal || s.journal && s.stopped == nil
	}
	if len(c.subscriptions) == 0 { // the next one is probably like the last
		journal = c.cfg.Logs.WantsJournals(c.term.Shard().Log)
	}
	base, last := c.base, c.last
	c.mu.Unlock()
	if err := c.await(ctx, last); err != nil {
		return fmt.Errorf("%w: %v", errNotCoordinator, err)
	}
	sh := c.term.Shard()
	return errors.Join(sh.Trim(ctx, base), c.shards.SetJournal(ctx, sh.Log, journal))
}
