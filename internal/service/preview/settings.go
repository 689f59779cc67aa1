package preview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retention"
)

// Tightening returns the settings of after that keep less than before does; nil if there is none.
// It tries each with the rule by which the trash keeps a change.
func Tightening(before, after api.LogConfig) *logv1.Tightening {
	old, next := limitsOf(before), limitsOf(after)
	if next.Releases(old) == 0 {
		return nil
	}
	releases := func(change func(*fsm.LogConfig)) bool {
		changed := old
		change(&changed)
		return changed.Releases(old) != 0
	}
	t := &logv1.Tightening{Compaction: releases(func(c *fsm.LogConfig) { c.Compaction = next.Compaction })}
	if releases(func(c *fsm.LogConfig) { c.RetentionAge = next.RetentionAge }) {
		t.RetentionAgeMicros = int64(next.RetentionAge)
	}
	if releases(func(c *fsm.LogConfig) { c.RetentionBytes = next.RetentionBytes }) {
		t.RetentionBytes = next.RetentionBytes
	}
	if t.Compaction && releases(func(c *fsm.LogConfig) { c.Compaction.MinLag = next.Compaction.MinLag }) {
		t.MinLagMicros = new(int64(next.Compaction.MinLag))
	}
	if t.Compaction && releases(func(c *fsm.LogConfig) { c.Compaction.TombstoneAge = next.Compaction.TombstoneAge }) {
		t.TombstoneAgeMicros = new(int64(micros(cmp.Or(after.Compaction.TombstoneAge, api.TombstoneAgeDefault))))
	}
	return t
}

// limitsOf returns the settings that release entries, as the metadata keep them.
func limitsOf(c api.LogConfig) fsm.LogConfig {
	compaction := fragment.Compaction{Enabled: c.Compaction.Enabled, MinLag: micros(c.Compaction.MinLag), TombstoneAge: micros(c.Compaction.TombstoneAge)}
	return fsm.LogConfig{RetentionAge: micros(c.RetentionAge), RetentionBytes: c.RetentionBytes, Compaction: compaction}
}

// micros does not round a duration down to 0, which would mean that it is not set.
func micros(d time.Duration) fragment.Micros {
	if d <= 0 {
		return 0
	}
	return fragment.Micros(max(d.Microseconds(), 1))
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
				tightening.Hold, tightening.HoldLog = rpc.HoldTo(hold), next.Name
			}
		}
		return end, err
	})
	answer.Tightening = tightening
	if slices.ContainsFunc(t.logs, (*fsm.Log).Written) { // the trash takes no other for its settings
		s.addKeeping(ctx, answer, t)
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
		end, _, err := s.Router.Tail(ctx, next.ID, level)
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
	ofCursors := func(h api.Hold) bool { return strings.HasPrefix(h.Name, cursors.HoldPrefix) }
	if p.cursorsErr != nil && slices.ContainsFunc(next.Holds, ofCursors) {
		return nil, fmt.Errorf("cursors hold it, and their positions are unknown: %w", p.cursorsErr)
	}
	next.Holds = slices.DeleteFunc(slices.Clone(next.Holds), ofCursors)
	for _, cursor := range p.cursors {
		if cursor.Hold {
			next.Holds = append(next.Holds, api.Hold{Name: cursors.HoldPrefix, From: max(cursor.Next, next.Start())})
		}
	}
	return &next, nil
}
