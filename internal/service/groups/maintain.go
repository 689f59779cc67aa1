package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// Maintain removes the groups and offsets that have expired, and trims the shards' logs to their newest
// snapshots. With all it trims every shard, otherwise this node's share. Only a coordinator
// removes groups. It proposes nothing if no group has changed.
func (s *Service) Maintain(ctx context.Context, all bool) error {
	var failed []error
	at := now()
	if s.cfg.ExpiryTime != nil {
		at = s.cfg.ExpiryTime()
	}
	for i, sh := range s.shards.Choose(all) {
		due := false
		// The call counts as a write, so that its round keeps the offsets of new items of the trash.
		base, err := shardlog.Do(ctx, sh, true, func(_ context.Context, t *table) (fragment.LSN, error) {
			s.shards.Drop(t) // otherwise an idle shard keeps the offsets in deleted topics
			for _, g := range t.groups {
				// Members need a coordinator to time out, even if no client asks for one.
				due = due || len(g.generation.Members) > 0 || s.expiredWhole(g, at) || len(s.expired(g, nil, at)) > 0
			}
			return t.Base(), nil
		})
		if err == nil && due {
			err = s.expire(ctx, i, at)
		}
		if errors.Is(err, errNotCoordinator) {
			err = nil
		}
		if err = errors.Join(err, sh.Trim(ctx, base)); err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", sh.Name, err))
		}
	}
	return errors.Join(failed...)
}

func (s *Service) expire(ctx context.Context, shard int, at fragment.Micros) error {
	c, err := s.coordinator(ctx, shard)
	if err != nil {
		return err
	}
	counts, err := start(ctx, c, true, func(t *table) (map[string]int, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		counts := map[string]int{}
		for name, g := range t.groups {
			live := c.active[name]
			if live == nil && s.expiredWhole(g, at) {
				counts[name] = len(g.offsets)
				t.remove(name)
				continue
			}
			for _, log := range s.expired(g, live, at) {
				counts[name]++
				t.setOffset(name, log, Offset{})
			}
		}
		return counts, nil
	})()
	for name, n := range counts {
		if n > 0 {
			s.cfg.Logger.Info("removed a group's expired offsets: no member reads their topics", "group", name, "offsets", n, "retention", s.cfg.Retention)
		}
	}
	return err
}

// offsetExpiry returns when an offset expires that has been unused since a time. A retention that
// came with the commit counts from the commit.
func (s *Service) offsetExpiry(o Offset, unused fragment.Micros) fragment.Micros {
	if o.Retention != 0 {
		return o.Time + fragment.Micros(o.Retention.Microseconds())
	}
	return unused + fragment.Micros(s.cfg.Retention.Microseconds())
}

// expiry returns when a group without members expires: with its last offset.
func (s *Service) expiry(used fragment.Micros, offsets []Offset) (last fragment.Micros) {
	for _, o := range offsets {
		last = max(last, s.offsetExpiry(o, used))
	}
	return cmp.Or(last, used+fragment.Micros(min(s.cfg.Retention, unusedRetention).Microseconds()))
}

// expiredWhole reports whether a group without members has expired at a time. One without offsets has nothing to
// lose, so it goes by the clock.
func (s *Service) expiredWhole(g *stored, at fragment.Micros) bool {
	if len(g.offsets) == 0 {
		at = now()
	}
	return s.expiry(g.used, g.list()) <= at
}

// expired returns the logs in which a group's offsets have expired. live is nil unless it is active.
func (s *Service) expired(g *stored, live *group, at fragment.Micros) (logs []fragment.LogID) {
	var reads map[string]bool
	if live != nil {
		var sure bool
		if reads, sure = live.reads(); !sure {
			return nil
		}
	}
	old := filter(g.list(), func(o Offset) bool {
		if live != nil {
			return s.offsetExpiry(o, o.Time) <= at
		}
		return s.offsetExpiry(o, g.used) <= at
	})
	for _, c := range s.named(old) {
		if !reads[c.Topic] {
			logs = append(logs, c.Log)
		}
	}
	return logs
}
