package wal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/entries/lost"
	"github.com/wpd-io/wpd/wal/api"
)

// infosAtOnce is how many logs List describes concurrently. Each may need indexes that are not in the cache.
const infosAtOnce = 16

// afterInternal sorts after the names of all internal logs, and before all others.
const afterInternal = "%"

// List implements api.Service.
func (s *Service) List(ctx context.Context, prefix, after string, limit int) ([]api.LogInfo, error) {
	if limit <= 0 {
		limit = 1000
	}
	called := time.Now()
	if err := s.meta.Refresh(ctx); err != nil {
		return nil, err
	}
	var page []*fsm.Log
	s.meta.View(func(st *fsm.State) {
		for m := range st.LogsFrom(prefix, max(after, afterInternal)) {
			if len(page) == limit {
				return
			}
			page = append(page, m)
		}
	})
	slices.SortFunc(page, byPlaceInIndexes)
	s.reads.PrepareListing(ctx, page)
	all := make([]api.LogInfo, len(page))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(infosAtOnce)
	for i, m := range page {
		g.Go(func() (err error) {
			if all[i], err = listedInfo(ctx, s, m.ID, called); errors.Is(err, fs.ErrNotExist) {
				return nil // deleted meanwhile
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(x api.LogInfo) bool { return x.ID == 0 })
	slices.SortFunc(all, func(a, b api.LogInfo) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// byPlaceInIndexes is the order in which a page reads each block of its logs' last indexes once, however small the cache is.
func byPlaceInIndexes(a, b *fsm.Log) int {
	x, _ := a.Last()
	y, _ := b.Last()
	return cmp.Or(cmp.Compare(x.Epoch, y.Epoch), cmp.Compare(a.ID, b.ID))
}

// listedInfo is infoAsOf, but leaves an idle log out of the table of logs. A listing would otherwise put all of them in.
func listedInfo(ctx context.Context, s *Service, id fragment.LogID, called time.Time) (info api.LogInfo, err error) {
	if s.tasks.Err() != nil || s.logs.known(id) != nil {
		return infoAsOf(ctx, s, id, called)
	}
	var idle bool
	err = s.meta.RetryStale(ctx, func() (err error) {
		info, idle, err = s.reads.DescribeIdle(ctx, id, infoOf)
		return err
	})
	if err != nil {
		return api.LogInfo{}, err
	}
	if !idle {
		return infoAsOf(ctx, s, id, called)
	}
	s.meta.View(func(m *fsm.State) { info.AcceptedLosses = lost.Describe(m, id) })
	return info, nil
}
