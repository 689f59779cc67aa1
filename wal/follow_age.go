package wal

import (
	"context"
	"math"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// renewed returns when a node surely held its lease; false: that is not known.
func (s *Service) renewed(identity string, now time.Time) (time.Time, bool) {
	age, ok := s.cfg.Meta.Ages(identity)
	return now.Add(-age), ok
}

// age is how long ago, at most, what this node knows of a log was all there was;
// the longest time there is if nobody can tell.
func (s *Service) age(l *log) time.Duration {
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
// if that follows from what is known now.
func (s *Service) sure(l *log, now time.Time) (time.Time, bool) {
	me := s.cfg.Identity.Node
	st, err := s.stand(l.id)
	home := l.home()
	switch {
	case err != nil:
		return time.Time{}, false
	case home != nil && home == st.mine && s.cfg.Meta.LeaseHeld(home.epoch):
		return now, true
	case home != nil && home == st.mine, home == nil && st.chain == nil && l.knows(st.last.Attachment):
		return s.renewed(me, now)
	case home != nil || st.chain == nil:
		return time.Time{}, false // only the seal tells, or another chain
	case st.chain.Kind == fsm.KindJournal:
		return time.Time{}, false // neither feed nor bucket tell what is not uploaded
	}
	f := l.following()
	if f == nil {
		return time.Time{}, false
	}
	told, walked, _ := f.chain.Current() // first: a new feed tells more than the log was told of
	if !l.hears(f, st.last.Attachment) {
		return time.Time{}, false
	}
	// A feed tells all that its writer knows; as long as that has its lease,
	// there is no more. The bucket tells all there is of the chain; whether the
	// log is still there, only the metadata tell.
	told = s.noLaterThan(told, st.chain.Node, now)
	walked = s.noLaterThan(walked, me, now)
	if walked.After(told) {
		return walked, true
	}
	return told, !told.IsZero()
}

// noLaterThan is the earlier of t and of when a node surely held its lease; zero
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
func (l *log) surely(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if at.After(l.current) {
		l.current = at
	}
}

// askPatience bounds how long a log's writer is asked for what is too old, and how
// long the bucket is then.
const askPatience = 2 * time.Second

// fresh makes sure that what is known of a log is not older than most; 0: it
// may be as old as it likes. Errors: *api.LagError.
func (s *Service) fresh(ctx context.Context, l *log, most time.Duration) error {
	if most <= 0 || s.age(l) <= most {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, 2*askPatience)
	defer cancel()
	err := s.newest(ask, l)
	age := s.age(l)
	switch {
	case age <= most:
		return nil
	case is(api.ErrDeleted)(err), is(api.ErrClosed)(err):
		return err
	}
	return &api.LagError{Age: age, MaxLag: most}
}
