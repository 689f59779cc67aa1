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
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/visibility"
)

// infosAtOnce is how many logs List describes concurrently. Each may need indexes that are not in the cache.
const infosAtOnce = 16

// afterInternal sorts after the names of all internal logs, and before all others.
const afterInternal = "%"

// List returns a page with the tails that this node knows. Unless r.AllowStale is set, the leader confirms the
// metadata. Without the leader, List sets TailUnconfirmed on all logs, and fails for an empty page. final says that
// the router is to ask no writer.
func (s *Service) List(ctx context.Context, r logservice.Listing) (page []api.LogInfo, final bool, err error) {
	called := time.Now()
	if r.AllowStale || s.cfg.ReadOnly { // a read-only instance cannot ask a writer, and has a bound on its lag instead
		if err := s.meta.Refresh(ctx); err != nil {
			return nil, true, err
		}
		page, err = describePage(ctx, s, pageOfLogs(s, r.Prefix, r.After, r.Limit), called)
		return page, true, err
	}
	unconfirmed := s.meta.ConfirmListing(ctx)
	page, err = describePage(ctx, s, pageOfLogs(s, r.Prefix, r.After, r.Limit), called)
	if err != nil || unconfirmed == nil {
		return page, false, err
	}
	if len(page) == 0 {
		return nil, true, unconfirmed
	}
	for i := range page {
		page[i].TailUnconfirmed = true
	}
	return page, true, nil
}

// ListWritten is that of logservice.Reads.
func (s *Service) ListWritten(ctx context.Context, r logservice.Written) ([]api.LogInfo, error) {
	page := slices.DeleteFunc(pageOfLogs(s, r.Prefix, r.After, r.Limit), func(m *fsm.Log) bool { return m.Name > r.UpTo })
	slices.SortFunc(page, byPlaceInIndexes)
	all := make([]api.LogInfo, len(page))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(infosAtOnce)
	for i, m := range page {
		g.Go(func() error {
			err := s.meta.RetryStale(ctx, func() (err error) {
				all[i], err = writtenRow(ctx, s, m.ID)
				return err
			})
			if errors.Is(err, fs.ErrNotExist) {
				return nil // deleted meanwhile
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return foundByName(all), nil
}

// writtenRow returns the zero value unless this node writes the log. Like listedInfo, it leaves an idle log alone.
func writtenRow(ctx context.Context, s *Service, id fragment.LogID) (api.LogInfo, error) {
	at, err := s.chains.Locate(id)
	if err != nil || at.Mine == nil {
		return api.LogInfo{}, err
	}
	row := api.LogInfo{Name: at.Log.Name, ID: id, First: at.Log.Start(), Epoch: at.Chain.Epoch}
	found := false
	if s.logs.known(id) == nil {
		row.Tail, found, err = s.reads.IdleTail(ctx, at)
	}
	if err == nil && !found {
		row.Tail, _, err = s.Tail(ctx, id, api.Level{})
	}
	if err != nil {
		return api.LogInfo{}, err
	}
	return row, nil
}

func pageOfLogs(s *Service, prefix, after string, limit int) (page []*fsm.Log) {
	if limit <= 0 {
		limit = 1000
	}
	s.meta.View(func(st *fsm.State) {
		for m := range st.LogsFrom(prefix, max(after, afterInternal)) {
			if len(page) == limit {
				return
			}
			page = append(page, m)
		}
	})
	return page
}

// describePage leaves out the logs that are deleted meanwhile. The age of the tails counts from called.
func describePage(ctx context.Context, s *Service, page []*fsm.Log, called time.Time) ([]api.LogInfo, error) {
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
	return foundByName(all), nil
}

// foundByName sorts descriptions, and drops the zero values.
func foundByName(all []api.LogInfo) []api.LogInfo {
	all = slices.DeleteFunc(all, func(x api.LogInfo) bool { return x.ID == 0 })
	slices.SortFunc(all, func(a, b api.LogInfo) int { return strings.Compare(a.Name, b.Name) })
	return all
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
		return infoAsOf(ctx, s, id, called, api.WithSizes)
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
		return infoAsOf(ctx, s, id, called, api.WithSizes)
	}
	s.meta.View(func(m *fsm.State) { info.AcceptedLosses = visibility.DescribeLosses(m, id) })
	return info, nil
}
