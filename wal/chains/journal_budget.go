package chains

import (
	"context"
	"errors"
)

var errOverBudget = errors.New("at this rate of appends, request_budget pays for fewer commits to the journal buckets than " +
	"fragments in the main bucket; raise it, or give the logs durability bucket")

// checkBudget retires a chain in journal buckets while the budget has suspended those.
func (s *Set) checkBudget(c *Chain) {
	if !s.cfg.Budget.JournalsSuspended() || !c.Alive() || s.uploadsAreLate() {
		return
	}
	// An outage may just have begun, and the logs cannot move during one.
	ctx, cancel := context.WithTimeout(s.tasks.Context(), journalStall)
	defer cancel()
	if c.Writer.Flush(ctx) != nil {
		return
	}
	s.cfg.Logger.Warn("a journal chain costs too much; it is sealed, and its logs move", "chain", c.Epoch, "err", errOverBudget)
	s.Retire(c)
}
