package preview

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cursors"
	"github.com/wpd-io/wpd/internal/gc/retention"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Tightening returns the settings of after that keep less than before does; nil if there is none.
func Tightening(before, after api.LogConfig) *logv1.Tightening {
	t := &logv1.Tightening{Compaction: after.Compaction.Enabled && !before.Compaction.Enabled}
	if lower(before.RetentionAge, after.RetentionAge) {
		t.RetentionAgeMicros = max(after.RetentionAge.Microseconds(), 1)
	}
	if lower(before.RetentionBytes, after.RetentionBytes) {
		t.RetentionBytes = after.RetentionBytes
	}
	if !t.Compaction && t.RetentionAgeMicros == 0 && t.RetentionBytes == 0 {
		return nil
	}
	return t
}

// lower compares two limits, of which 0 is none.
func lower[T ~int64 | ~uint64](before, after T) bool {
	return after > 0 && (before == 0 || after < before)
}

// settings previews a configuration that the logs would accept.
func (s *Service) settings(ctx context.Context, t target, before, after api.LogConfig) *logv1.PreviewChangeResponse {
	tightening := Tightening(before, after)
	if tightening == nil {
		return nothing()
	}
	var mu sync.Mutex // guards the hold in tightening
	answer := s.survey(ctx, t, func(ctx context.Context, p *part) (fragment.LSN, error) {
		next, err := p.inNextCycle(after)
		if err != nil {
			return 0, err
		}
		end, err := s.releasedBy(ctx, p, next, tightening.Compaction)
		if hold, held := next.TrimLimit(); held && hold.From == end {
			mu.Lock()
			defer mu.Unlock()
			if tightening.Hold == nil || next.Name < tightening.HoldLog { // the same one in each call
				tightening.Hold, tightening.HoldLog = rpc.HoldTo(api.Hold(hold)), next.Name
			}
		}
		return end, err
	})
	answer.Tightening = tightening
	if slices.ContainsFunc(t.logs, (*fsm.Log).Written) { // the trash takes no other for its settings
		answer.UndoMicros = s.undoMicros(ctx, t)
	}
	if tightening.Compaction {
		answer.AtMost = true
		for _, u := range answer.Unread {
			u.AtMost = true
		}
	}
	return answer
}

// releasedBy returns the end of the entries that a log's new settings may remove now.
func (s *Service) releasedBy(ctx context.Context, p *part, next *fsm.Log, cleans bool) (fragment.LSN, error) {
	level := s.levelFor(next)
	level.Stable = true // neither retention nor cleaning passes an open transaction
	if cleans {         // only reading all keys could tell which entries stay
		end, err := s.Router.Tail(ctx, next.ID, level)
		if hold, held := next.TrimLimit(); held {
			end = min(end, hold.From)
		}
		return end, err
	}
	if skew, ok := s.Meta.ClockSkew(); !ok && next.Config.RetentionAge > 0 {
		return 0, fmt.Errorf("this node's clock is %v off the leader's", skew.Abs())
	}
	first, metLoss, err := retention.Forecast(ctx, p.entries, next, level)
	if err == nil && metLoss {
		p.unknown = errLost
	}
	return first, err
}

// inNextCycle returns the log as retention would find it: with the new limits, and with the hold of its cursors
// moved to where they are now.
func (p *part) inNextCycle(c api.LogConfig) (*fsm.Log, error) {
	next := *p.log
	next.Config.RetentionAge = fragment.Micros(c.RetentionAge.Microseconds())
	next.Config.RetentionBytes = c.RetentionBytes
	ofCursors := func(h fsm.Hold) bool { return strings.HasPrefix(h.Name, cursors.HoldPrefix) }
	if p.cursorsErr != nil && slices.ContainsFunc(next.Holds, ofCursors) {
		return nil, fmt.Errorf("cursors hold it, and their positions are unknown: %w", p.cursorsErr)
	}
	next.Holds = slices.DeleteFunc(slices.Clone(next.Holds), ofCursors)
	for _, cursor := range p.cursors {
		if cursor.Hold {
			next.Holds = append(next.Holds, fsm.Hold{Name: cursors.HoldPrefix, From: max(cursor.Next, next.Start())})
		}
	}
	return &next, nil
}
