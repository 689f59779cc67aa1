package gc

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/trash"
)

const (
	// cleanEvery is how often the background looks for logs to compact by key.
	cleanEvery = 15 * time.Second
	// cleanerPatience is how long an operator's cycle waits for a running cleaning before it frees other space.
	cleanerPatience = 10 * time.Second
	// passesMax bounds the passes in a row on a short disk, which appends may fill as fast as it is cleaned.
	passesMax = 8
	// The bounds of the time between two purges.
	purgeEveryMin = time.Hour
	purgeEveryMax = 24 * time.Hour
)

// cleanerJob cleans beside the cycles. wake starts a pass at once.
func (s *Service) cleanerJob(wake <-chan struct{}) jobs.Job {
	var warned time.Time
	return jobs.Job{
		Name: jobs.Cleaning,
		Wait: func(ctx context.Context) error {
			select {
			case <-time.After(min(s.cfg.Interval, cleanEvery)):
			case <-wake:
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		},
		Round: func(ctx context.Context) {
			err := s.clean(ctx, &Report{}, backgroundCycle, false)
			if err != nil && ctx.Err() == nil && time.Since(warned) >= s.cfg.Interval {
				warned = time.Now()
				s.cfg.Logger.Warn("garbage collection", "err", err)
			}
		},
	}
}

// clean runs the Cleaner. If the disk is short, it frees what that has replaced at once. The caller must not have the turn.
func (s *Service) clean(ctx context.Context, r *Report, cycle logservice.Cycle, eager bool) error {
	if s.cfg.Cleaner == nil {
		return nil
	}
	for n := 1; ; n++ {
		select {
		case s.cleaning <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		pass := keycompact.Pass{Eager: eager, OnReserve: s.staysFull()}
		var stats keycompact.Stats
		err := unlessStalled(ctx, s.cfg.Space, func(ctx context.Context) (err error) {
			stats, err = s.cfg.Cleaner.Run(ctx, pass)
			return err
		})
		<-s.cleaning
		r.Cleaning.Add(stats)

		short := pass.OnReserve || int64(stats.WrittenBytes) > s.headroom()
		if stats.WrittenBytes == 0 || !short {
			return err
		}
		noRoom := s.makeRoomInTurn(ctx, r, cycle)
		s.record(ctx, noRoom)
		// The space that is free now may be enough for logs that did not fit.
		again := stats.Logs > 0 && (pass.OnReserve || err != nil)
		if !again || n == passesMax {
			return errors.Join(err, noRoom)
		}
	}
}

// cleanerStaysBusy reports whether the Cleaner is still running after cleanerPatience.
func (s *Service) cleanerStaysBusy(ctx context.Context) bool {
	select {
	case s.cleaning <- struct{}{}:
		<-s.cleaning
		return false
	case <-ctx.Done():
		return false
	case <-time.After(cleanerPatience):
		return true
	}
}

// purgeDue reports whether the background compacts eagerly this time. A maximum lag is a promise
// that replaced values go, and an ordinary compaction keeps them in objects that are mostly live.
func (s *Service) purgeDue() (due bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for b := range m.Logs(fsm.BasePrefix) {
			l := m.BaseUser(b.ID)
			if l == nil { // the values that were replaced before a deletion must not wait for the trash
				_, l = trash.Keeper(m, b.ID)
			}
			if l != nil && l.Config.Compaction.MaxLag != 0 {
				lag := time.Duration(l.Config.Compaction.MaxLag) * time.Microsecond
				due = due || time.Since(s.purged) >= min(max(lag, purgeEveryMin), purgeEveryMax)
			}
		}
	})
	if due {
		s.purged = time.Now()
	}
	return due
}
