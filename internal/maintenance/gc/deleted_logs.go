package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
)

// forgetDelay lets the records of deleted logs go in one step a day, because each step costs a collection.
const forgetDelay = 24 * time.Hour

// forgetDeletions removes the records of deleted logs that have outlived fsm.DeletedLogsAge. It goes on while
// collection is paused, because a name can be personal data.
func (s *Service) forgetDeletions(ctx context.Context) error {
	var through uint64
	s.cfg.Meta.View(func(m *fsm.State) { through = expiredDeletions(m, time.Now()) })
	if through == 0 || !s.clockAgrees() {
		return nil
	}
	if _, err := s.cfg.Meta.Propose(ctx, fsm.NewForgetDeletions(through)); err != nil {
		return fmt.Errorf("remove the old records of deleted logs: %w", err)
	}
	return nil
}

// expiredDeletions returns the number of the last record to remove; 0 if none is due. A record that a wrong clock has
// dated far in the future counts as expired, because it would keep all later ones.
func expiredDeletions(m *fsm.State, now time.Time) (through uint64) {
	limit := fsm.DeletedLogsAge + forgetDelay
	for x := range fsm.DeletedSince(m, 0) {
		if now.Sub(time.UnixMicro(int64(x.Time))).Abs() < limit {
			break
		}
		through = x.Number
		limit = fsm.DeletedLogsAge
	}
	return through
}
