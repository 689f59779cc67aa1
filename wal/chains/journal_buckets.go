package chains

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/journal"
)

// usesBuckets reports whether this node's journal chains have buckets as their members.
func (s *Set) usesBuckets() bool { return s.cfg.Journals != nil && s.cfg.Journals.Buckets != nil }

// buckets returns the members of a chain whose journals are in buckets; otherwise nil.
func (r *replication) buckets() (all []fragment.JournalBucket) {
	for _, n := range r.members {
		if n.URL != "" {
			all = append(all, fragment.JournalBucket{ID: n.Identity, URL: n.URL})
		}
	}
	return all
}

var errEmptied = fmt.Errorf("%w: the bucket was emptied", journal.ErrDamaged)

// Status is Sender.Status, and also has the buckets that were found emptied. An idle Sender does not notice that.
func (r *replication) Status() []journal.MemberStatus {
	status := r.Sender.Status()
	if r.pool == nil {
		return status
	}
	buckets := r.pool.Status()
	for i, n := range r.members {
		status[i].Stalled = 0 // a bucket reports journal.ErrFailing, by a limit that fits the size of its create
		if !slices.ContainsFunc(buckets, func(b journal.BucketStatus) bool { return b.ID == n.Identity }) {
			status[i].Err = errEmptied
		}
	}
	return status
}

// recoverJournals fences the members of a chain, which are nodes or buckets.
func (s *Set) recoverJournals(ctx context.Context, c *fsm.Chain) (journal.Held, error) {
	if len(c.JournalBuckets) > 0 {
		return journal.RecoverFromBuckets(ctx, s.cfg.Journals, c.Epoch, c.JournalNonce, c.JournalBuckets)
	}
	return s.cfg.Journals.Recover(ctx, c.Epoch, c.Journals)
}

// reopenJournalChain begins the shared journal chain if an earlier boot had logs on one. Their first
// appends then need not wait for it after the seals.
func (s *Set) reopenJournalChain(earlier []*fsm.Chain) {
	used := false
	s.meta.View(func(m *fsm.State) {
		for _, c := range earlier {
			if c.Kind != fsm.KindJournal || c.Log != 0 {
				continue
			}
			for range m.LogsOn(c.Epoch) {
				used = true
				return
			}
		}
	})
	if used && s.NoJournals() == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.newSlotLocked(Slot{journal: true})
	}
}
