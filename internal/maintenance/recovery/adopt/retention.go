package adopt

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/streams"
)

// pauseRetention names the logs that have expired entries. If there are any, or on request, it puts a hold on
// every log that loses entries by itself. Unlike a new flag, a hold works at every feature level
// that has retention, and nodes of earlier releases obey it.
func (a *adoption) pauseRetention(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	now := fragment.Micros(time.Now().UnixMicro())
	var limited []*fsm.Log
	for l := range a.state.Logs("") {
		if fsm.Internal(l.Name) || !losesEntries(l.Config) {
			continue
		}
		limited = append(limited, l)
		expired, err := logs.expired(ctx, l, now)
		if err != nil {
			return fmt.Errorf("find the age of log %s: %w", l.Name, err)
		}
		if expired {
			a.report.Expired = append(a.report.Expired, l.Name)
		}
	}
	wanted := a.in.PauseRetention || a.outdated() || len(a.report.Expired) > 0
	if wanted && len(limited) > 0 {
		if err := a.holdAll(limited); err != nil {
			return err
		}
	}
	return nil
}

func losesEntries(c fsm.LogConfig) bool {
	return c.RetentionAge > 0 || c.RetentionBytes > 0 || c.Compaction.Enabled || streams.MayExpire(c.Attributes)
}

func (a *adoption) holdAll(logs []*fsm.Log) error {
	for _, l := range logs {
		err := a.apply(fsm.NewSetHold(l.ID, api.RecoveryHold, 0))
		if errs.Has[*fsm.InvalidError](err) { // it has the most holds that a log may have
			a.report.conflict("retention is not paused below the lowest hold of log %s: %v", l.Name, err)
		} else if err != nil {
			return fmt.Errorf("pause the retention of log %s: %w", l.Name, err)
		}
	}
	return nil
}

// expired reports whether a log has entries beyond its age limit, or has expired as a stream.
// Where the indexes do not tell, it assumes that.
func (s *sealedLogs) expired(ctx context.Context, l *fsm.Log, now fragment.Micros) (bool, error) {
	if streams.MayExpire(l.Config.Attributes) {
		attributes, err := streams.ParseAttributes(l.Config.Attributes)
		if err != nil {
			return false, err
		}
		used, err := s.lastUse(ctx, l)
		if err != nil {
			return false, err
		}
		if at := attributes.Expiry(used); at != 0 && at <= now {
			return true, nil
		}
	}
	if l.Config.RetentionAge == 0 {
		return false, nil
	}
	return s.hasEntryBefore(ctx, l, now-l.Config.RetentionAge)
}

func (s *sealedLogs) hasEntryBefore(ctx context.Context, l *fsm.Log, cutoff fragment.Micros) (bool, error) {
	if l.Fork == nil && l.Import == nil && l.Created >= cutoff {
		return false, nil
	}
	if l.Base != nil { // the times of its entries may be encrypted
		return true, nil
	}
	for _, x := range chainmeta.StoredExtents(l) {
		first := max(x.First, l.First)
		v, stored := s.viewOf(x.Epoch)
		if !stored || x.End != 0 && first >= x.End {
			continue
		}
		rows, err := s.reader.Rows(ctx, v, segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}, first, 1)
		switch {
		case errs.Damaged(err):
			return true, nil
		case err != nil:
			return false, err
		case len(rows) > 0:
			return rows[0].Lost || rows[0].TimeMin < cutoff, nil
		}
	}
	return false, nil
}

// lastUse returns the last time at which the bucket shows a stream in use.
func (s *sealedLogs) lastUse(ctx context.Context, l *fsm.Log) (fragment.Micros, error) {
	last, _ := l.Last()
	v, stored := s.viewOf(last.Epoch)
	if !stored {
		return l.Created, nil
	}
	state, found, err := s.reader.State(ctx, v, l.ID)
	switch {
	case err != nil && !errs.Damaged(err):
		return 0, err
	case err != nil, !found:
		return l.Created, nil
	case state.Stream != nil:
		return max(l.Created, state.Time, state.Stream.Used), nil
	}
	return max(l.Created, state.Time), nil
}
