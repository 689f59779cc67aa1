package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
)

// browseWorkers is how many partitions a call reads at once.
const browseWorkers = 32

// BrowseLogs reads partitions. It checks no permissions.
type BrowseLogs interface {
	filter.Logs
	Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, time.Duration, error)
}

// BrowsePosition is the place before a record. With only a Time, it is before all records of that time.
type BrowsePosition struct {
	Time      fragment.Micros `json:"timeMicros,string"`
	Partition int             `json:"partition"`
	LSN       fragment.LSN    `json:"lsn,string"`
}

func (p BrowsePosition) compare(q BrowsePosition) int {
	return cmp.Or(cmp.Compare(p.Time, q.Time), cmp.Compare(p.Partition, q.Partition), cmp.Compare(p.LSN, q.LSN))
}

// BrowseRange is the LSNs [From, To) of a partition.
type BrowseRange struct {
	Partition int          `json:"partition"`
	From      fragment.LSN `json:"from,string"`
	To        fragment.LSN `json:"to,string"`
}

// BrowseEnd is where a partition's committed records ended.
type BrowseEnd struct {
	LSN fragment.LSN `json:"lsn,string"`
}

// BrowseQuery selects a page.
type BrowseQuery struct {
	Partition *int   `json:"partition"` // nil: all
	Key       []byte `json:"key"`       // nil: any. It is sought in all partitions, because producers choose their own partitioners.
	Where     string `json:"where"`

	Backward bool            `json:"backward"` // the last records before At, and not the first from At on
	At       *BrowsePosition `json:"at"`       // nil: the topic's start or end
	// Since are the Ends of an earlier page. Only later records count, and all those of new partitions.
	Since []BrowseEnd `json:"since"`

	// Rest and Cutoff continue a search. At and Since are then ignored.
	Rest   []BrowseRange   `json:"rest"`
	Cutoff *BrowsePosition `json:"cutoff"`
}

// Browse finds one page of a topic's committed records, across its partitions and in either direction. Records are
// ordered by append time, then by partition, then by LSN. Append times never decrease within a log, so each place in
// that order is one LSN in each partition.
//
// Browse begins no further work after scanning for scanTime, but always makes progress. The node keeps nothing between
// calls: the page has the ranges that were not scanned, and the caller passes them to the next call.
// A search by key or filter counts against the read quota of the context's caller.
func Browse(ctx context.Context, logs BrowseLogs, partitions []fragment.LogID, q BrowseQuery, scanTime time.Duration) (*BrowsePage, error) {
	var quota *readquota.Quota
	if q.Where != "" || q.Key != nil {
		quota = auth.From(ctx).ReadQuota()
	}
	q.Where = filter.ForRecords(q.Where)
	if err := q.check(len(partitions)); err != nil {
		return nil, err
	}
	s := &browsing{logs: logs, partitions: partitions, BrowseQuery: q, page: newBrowsePage(q), quota: quota}
	ranges := q.Rest
	if len(ranges) == 0 {
		var err error
		if ranges, err = s.plan(ctx); err != nil {
			return nil, err
		}
	}
	step, cancel := context.WithTimeout(ctx, scanTime)
	defer cancel()
	rest := make([][]BrowseRange, len(ranges))
	var taken atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range min(browseWorkers, len(ranges)) {
		g.Go(func() error {
			f, err := filter.Compile(q.Where)
			if err != nil {
				return err
			}
			w := &browseScanner{browsing: s, filter: f, step: step}
			for i := taken.Add(1) - 1; i < int64(len(ranges)); i = taken.Add(1) - 1 {
				if rest[i], err = w.scan(ctx, ranges[i]); err != nil {
					return fmt.Errorf("partition %d: %w", ranges[i].Partition, err)
				}
			}
			s.page.count(w.scanned, f)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	s.page.Rest = slices.DeleteFunc(slices.Concat(rest...), BrowseRange.empty)
	return s.page, nil
}

func (r BrowseRange) empty() bool { return r.From >= r.To }

func (q BrowseQuery) check(partitions int) error {
	var named []int
	if q.Partition != nil {
		named = append(named, *q.Partition)
	}
	for _, r := range q.Rest {
		named = append(named, r.Partition)
	}
	for _, p := range named {
		if p < 0 || p >= partitions {
			return fmt.Errorf("%w: the topic has no partition %d; want 0 to %d", api.ErrInvalid, p, partitions-1)
		}
	}
	_, err := filter.Compile(q.Where)
	return err
}

// browsing is one call of Browse.
type browsing struct {
	BrowseQuery
	logs       BrowseLogs
	partitions []fragment.LogID
	page       *BrowsePage
	quota      *readquota.Quota // nil: none

	unconfirmed atomic.Bool // the confirmation of a tail has failed
}

// plan returns the ranges that may hold records of the page.
func (s *browsing) plan(ctx context.Context) ([]BrowseRange, error) {
	ranges := make([]BrowseRange, len(s.partitions))
	s.page.Ends = make([]BrowseEnd, len(s.partitions))
	var undecided atomic.Uint64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(browseWorkers)
	for p, log := range s.partitions {
		if s.Partition != nil && p != *s.Partition {
			continue
		}
		g.Go(func() error {
			// In this order, an append between the two calls does not look like an open transaction.
			tail, err := s.tailOf(ctx, log)
			var stable fragment.LSN
			if err == nil {
				stable, _, err = s.logs.Tail(ctx, log, api.Level{Stable: true})
			}
			if err == nil {
				undecided.Add(uint64(tail - min(tail, stable)))
				ranges[p], err = s.rangeOf(ctx, p, stable)
				s.page.Ends[p].LSN = max(stable, ranges[p].From)
			}
			if err != nil {
				return fmt.Errorf("partition %d: %w", p, err)
			}
			return nil
		})
	}
	err := g.Wait()
	s.page.Undecided = undecided.Load()
	s.page.Unconfirmed = s.unconfirmed.Load()
	if s.Backward { // among records of one time, those of the last partitions come first
		slices.Reverse(ranges)
	}
	return slices.DeleteFunc(ranges, BrowseRange.empty), err
}

// tailOf returns a partition's confirmed tail. After one failure, the other partitions do not wait for theirs.
func (s *browsing) tailOf(ctx context.Context, log fragment.LogID) (fragment.LSN, error) {
	follows := len(s.Since) > 0 // and so gets every record in the end
	if follows || s.unconfirmed.Load() {
		tail, _, err := s.logs.Tail(ctx, log, api.Level{})
		return tail, err
	}
	tail, stale, err := confirmedOrStale(ctx, func(ctx context.Context, allowStale bool) (fragment.LSN, error) {
		level := api.DefaultLevel()
		if allowStale {
			level = api.Level{}
		}
		tail, _, err := s.logs.Tail(ctx, log, level)
		return tail, err
	})
	if stale {
		s.unconfirmed.Store(true)
	}
	return tail, err
}

func (s *browsing) rangeOf(ctx context.Context, p int, stable fragment.LSN) (r BrowseRange, err error) {
	r = BrowseRange{Partition: p, From: 1, To: stable}
	switch {
	case p < len(s.Since):
		r.From = s.Since[p].LSN
	case len(s.Since) > 0:
	case s.At != nil && !s.Backward:
		r.From, err = s.lsnAt(ctx, p, *s.At)
	default:
		r.From, err = s.resolve(ctx, api.ReadRequest{Log: s.partitions[p], From: api.FromEarliest})
		if err == nil && s.At != nil {
			r.To, err = s.lsnAt(ctx, p, *s.At)
			r.To = min(r.To, stable)
		}
	}
	return r, err
}

// lsnAt returns a partition's first LSN that is not before the position.
func (s *browsing) lsnAt(ctx context.Context, partition int, at BrowsePosition) (fragment.LSN, error) {
	if partition == at.Partition && at.LSN != 0 {
		return at.LSN, nil
	}
	if partition < at.Partition {
		at.Time++
	}
	return s.resolve(ctx, api.ReadRequest{Log: s.partitions[partition], From: api.FromTime, Time: at.Time})
}

func (s *browsing) resolve(ctx context.Context, r api.ReadRequest) (fragment.LSN, error) {
	r.Limit = 1
	stream, err := s.logs.Read(ctx, r)
	if err != nil {
		return 0, err
	}
	return stream.Position(), stream.Close()
}
