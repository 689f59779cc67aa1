package reading

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// renewed returns a lower bound for the time at which a node last renewed its lease. Later reads of the
// metadata show everything that was committed by then. It returns false if the time is unknown.
func (s *Service) renewed(identity string, now time.Time) (time.Time, bool) {
	age, ok := s.meta.Ages(identity)
	return now.Add(-age), ok
}

// age returns an upper bound for the staleness of this node's view of a log. If there is no bound, it
// returns the largest duration.
func (s *Service) age(l *Log) time.Duration {
	if l.transient {
		return math.MaxInt64
	}
	now := time.Now()
	at, ok := s.currentAsOf(l, now)
	l.mu.Lock()
	defer l.mu.Unlock()
	if ok && at.After(l.current) {
		l.current = at
	}
	if l.current.IsZero() {
		return math.MaxInt64
	}
	return max(now.Sub(l.current), 0)
}

// currentAsOf returns a time at which the known durable tail was the true tail, if the present state
// proves one. An unexpired lease is no proof: a node that is wrongly found to have crashed loses its logs
// before its lease ends.
func (s *Service) currentAsOf(l *Log, now time.Time) (time.Time, bool) {
	current, ok := s.renewed(s.meta.Self.Node, now) // before the look at the metadata
	st, err := s.chains.Locate(l.id)
	home := l.home()
	switch {
	case err != nil, !ok:
		return time.Time{}, false
	case home != nil && home == st.Mine, home == nil && st.Chain == nil && l.writer.Knows(st.Last.Attachment):
		return current, true
	case home != nil || st.Chain == nil:
		return time.Time{}, false // only the seal or another chain has the tail
	}
	f := l.following()
	if f == nil {
		return time.Time{}, false
	}
	fedAt, walked, _ := f.chain.Current() // before the next check: a new feed may be ahead of the log's tail
	if st.Chain.Kind == fsm.KindJournal { // neither the feed nor the bucket has entries that are not uploaded
		fedAt = time.Time{}
		walked = f.completeAsOf()
	}
	if f.chain.CheckEnd(l.id) != nil || !l.trackedBy(f, st.Last.Attachment) {
		return time.Time{}, false
	}
	// A feed is as current as its writer, and a walk as current as the bucket. But only the metadata show
	// whether the log is still on this chain, so their age limits both.
	at := s.noLaterThan(fedAt, st.Chain.Node, now)
	if walked.After(at) {
		at = walked
	}
	if current.Before(at) {
		at = current
	}
	return at, !at.IsZero()
}

// noLaterThan returns the earlier of t and a node's last lease renewal. It returns zero if that is
// unknown.
func (s *Service) noLaterThan(t time.Time, identity string, now time.Time) time.Time {
	at, ok := s.renewed(identity, now)
	switch {
	case !ok:
		return time.Time{}
	case at.Before(t):
		return at
	}
	return t
}

// markCurrent records that the known tail was the true tail at the given time.
func (l *Log) markCurrent(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.After(l.current) {
		l.current = at
	}
}

// askTimeout bounds a request for a log's tail to its writer, and then the fallback to the bucket.
const askTimeout = 2 * time.Second

// fresh refreshes the view of a log unless it is at most as old as most, counted from the call. With 0,
// any age is accepted. Errors: *api.LagError.
func (s *Service) fresh(ctx context.Context, l *Log, most time.Duration) error {
	if most <= 0 || most >= anyLag || s.age(l) <= most {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	err := s.Newest(ask, l)
	age := s.age(l)
	switch {
	case err == nil, age <= most:
		return nil
	case errors.Is(err, api.ErrDeleted), errors.Is(err, api.ErrClosed), errs.Has[*noJournalsError](err):
		return err
	case errors.Is(err, fragment.ErrCorrupt), errs.Has[*notUploadedError](err):
		return fmt.Errorf("%w: %w", &api.LagError{Age: age, MaxLag: most}, err)
	}
	return &api.LagError{Age: age, MaxLag: most}
}
