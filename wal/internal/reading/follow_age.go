package reading

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// renewed returns when a node last renewed its lease, at the earliest. Later looks at the
// metadata show all that was committed by then. False: that is not known.
func (s *Service) renewed(identity string, now time.Time) (time.Time, bool) {
	age, ok := s.meta.Ages(identity)
	return now.Add(-age), ok
}

// age is how long ago, at most, what this node knows of a log was all there was;
// the longest time there is if nobody can tell.
func (s *Service) age(l *Log) time.Duration {
	now := time.Now()
	at, ok := s.sure(l, now)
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

// sure returns when the durable tail that is known of a log was all there was,
// if that follows from what is known now. A lease that is still held proves nothing: a
// node that is wrongly found to have crashed loses its logs before the lease ends.
func (s *Service) sure(l *Log, now time.Time) (time.Time, bool) {
	current, ok := s.renewed(s.meta.Self.Node, now) // before the look at the metadata
	st, err := s.chains.Locate(l.id)
	home := l.home()
	switch {
	case err != nil, !ok:
		return time.Time{}, false
	case home != nil && home == st.Mine, home == nil && st.Chain == nil && l.writer.Knows(st.Last.Attachment):
		return current, true
	case home != nil || st.Chain == nil:
		return time.Time{}, false // only the seal tells, or another chain
	case st.Chain.Kind == fsm.KindJournal:
		return time.Time{}, false // neither feed nor bucket tell what is not uploaded
	}
	f := l.following()
	if f == nil {
		return time.Time{}, false
	}
	told, walked, _ := f.chain.Current() // first: a new feed tells more than the log was told of
	if !l.hears(f, st.Last.Attachment) {
		return time.Time{}, false
	}
	// A feed tells all that its writer knows, and the bucket all there is of the
	// chain. Whether the log is still there, only the metadata tell.
	at := s.noLaterThan(told, st.Chain.Node, now)
	if walked.After(at) {
		at = walked
	}
	if current.Before(at) {
		at = current
	}
	return at, !at.IsZero()
}

// noLaterThan is the earlier of t and of when a node renewed its lease; zero
// if that is not known.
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

// surely takes in that the tail that is known was all there was at some time.
func (l *Log) surely(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.After(l.current) {
		l.current = at
	}
}

// askPatience bounds how long a log's writer is asked for what is too old, and how
// long the bucket is then.
const askPatience = 2 * time.Second

// fresh makes sure that what is known of a log is not older than most, counted from
// the call; 0: it may be as old as it likes. Errors: *api.LagError.
func (s *Service) fresh(ctx context.Context, l *Log, most time.Duration) error {
	if most <= 0 || s.age(l) <= most {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, 2*askPatience)
	defer cancel()
	err := s.Newest(ask, l)
	age := s.age(l)
	switch {
	case err == nil, age <= most:
		return nil
	case errors.Is(err, api.ErrDeleted), errors.Is(err, api.ErrClosed):
		return err
	}
	return &api.LagError{Age: age, MaxLag: most}
}
