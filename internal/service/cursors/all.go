package cursors

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

// OfLog is a cursor and its log.
type OfLog struct {
	api.Cursor
	Log      fragment.LogID
	LagKnown bool // false: the log did not tell its tail in time
}

// Positions returns the cursors of the wanted logs, in no order and without their lag. It reads each shard
// once, at this node, so its cost does not grow with the logs that have no cursor. It checks no permissions.
func (s *Service) Positions(ctx context.Context, wanted func(fragment.LogID) bool) ([]OfLog, error) {
	var (
		mu  sync.Mutex
		all []OfLog
		g   errgroup.Group
	)
	for i, sh := range s.shards.Choose(true) {
		g.Go(func() error {
			some, err := shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (some []OfLog, _ error) {
				for log, records := range t.logs {
					if !wanted(log) || s.shards.Deleted(log) {
						continue
					}
					for _, r := range records {
						some = append(some, OfLog{Cursor: r.public(), Log: log})
					}
				}
				return some, nil
			})
			if errors.Is(err, shardlog.ErrAwaitsLoss) && !s.hasAny(i, wanted) {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, some...)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return all, nil
}

// hasAny reports whether a shard has the cursors of any wanted log.
func (s *Service) hasAny(shard int, wanted func(fragment.LogID) bool) bool {
	var logs []fragment.LogID
	fsm.ScanLogs(s.cfg.Meta.View, "", func(_ *fsm.State, l *fsm.Log) bool {
		if ShardOf(l.ID) == shard {
			logs = append(logs, l.ID)
		}
		return true
	})
	return slices.ContainsFunc(logs, wanted)
}

// All is Positions for all logs, with the lag.
func (s *Service) All(ctx context.Context) ([]OfLog, error) {
	all, err := s.Positions(ctx, func(fragment.LogID) bool { return true })
	if err != nil {
		return nil, err
	}
	firsts := make(map[fragment.LogID]fragment.LSN)
	for _, c := range all {
		firsts[c.Log] = s.shards.First(c.Log)
	}
	// A log whose writer has died must not hold back the others.
	ctx, cancel := context.WithTimeout(ctx, scrapePatience)
	defer cancel()
	tails, _ := s.shards.Tails(ctx, maps.Keys(firsts), api.Level{}) // LagKnown tells which are missing
	for i, c := range all {
		tail, known := tails[c.Log]
		all[i].Lag, all[i].LagKnown, all[i].Trimmed = uint64(tail-min(tail, c.Next)), known, c.Next < firsts[c.Log]
	}
	return all, nil
}
