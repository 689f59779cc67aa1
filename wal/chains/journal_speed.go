package chains

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/segment/journal"
)

// slowWarningEvery is how often a chain logs that its journals are slow.
const slowWarningEvery = 10 * time.Minute

// uploaded records the end of an upload.
func (r *replication) uploaded(began time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.uploads = r.uploads.With(began)
}

func (s *Set) speedOf(c *Chain, status []journal.MemberStatus) memberSpeed {
	r := c.journal
	speed := memberSpeed{Members: r.members}
	speed.Commits, speed.Writes = r.Timings()
	speed.Pace = max(s.cfg.FlushInterval, s.cfg.Budget.Every())
	for i, m := range status {
		if memberFailed(m) {
			speed.Writes[i] = nil
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	speed.Uploads = r.uploads
	return speed
}

// SlowJournals says why a journal chain commits much more slowly than a bucket chain would; "" if it does not.
func (s *Set) SlowJournals(c *Chain) string {
	problem := s.speedOf(c, c.journal.Status()).Problem()
	if problem == "" {
		return ""
	}
	return fmt.Sprintf("chain %d: %s", uint64(c.Epoch), problem)
}

// checkSpeed warns of a slow chain, and retires it if journal buckets are the cause. Those then count as failed.
// Slow nodes are left to the leader, which can tell whether the writer or its peer is sick.
func (s *Set) checkSpeed(c *Chain, status []journal.MemberStatus) {
	speed := s.speedOf(c, status)
	if problem := speed.Problem(); problem != "" && time.Since(c.journal.warnedSlow) >= slowWarningEvery {
		c.journal.warnedSlow = time.Now()
		s.cfg.Logger.Warn("the journals of a chain are much slower than the bucket", "chain", c.Epoch, "why", problem)
	}
	if !s.usesBuckets() || !c.Alive() {
		return
	}
	slow := speed.TooSlow()
	if len(slow) == 0 || s.uploadsAreLate() {
		return
	}
	for n, why := range slow {
		s.noteFailure(n, why)
		s.cfg.Logger.Warn("a journal is too slow; its chain is sealed, and its logs move", "chain", c.Epoch, "member", n.String(), "err", why)
	}
	s.Retire(c)
}

// uploadsAreLate reports whether the bucket may have an outage. Replacing a chain needs the bucket, so appends can
// then continue only on the current one.
func (s *Set) uploadsAreLate() bool {
	return s.cfg.Journals.Store.Stats().OldestAge > s.cfg.UploadInterval+journalStall
}
