package subscriptions

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
)

// A load reads entries again that were dropped from the cache, or that an earlier coordinator has read.
const (
	loadsMax     = 16 // of a subscription at a time
	nodeLoadsMax = 64
	loadLSNs     = 2048
	loadBytes    = 2 << 20
	loadPatience = 30 * time.Second
)

// load is a range of a log, and the units that wait for it.
type load struct {
	log      fragment.LogID
	from, to fragment.LSN
	units    []*unit
}

// loaded has all entries of a load's log from its start up to next. err is about the entry at next.
type loaded struct {
	entries []api.Match
	next    fragment.LSN
	err     error
}

func (s *subscription) startLoads(t fragment.Micros) {
	for s.cold.len > 0 && s.loads < loadsMax && s.hasWorkers(t) && s.mayFetch() {
		l := s.nextLoad()
		s.loads++
		s.c.shards.Go(func() {
			result := s.c.readAgain(s.ctx, l.log, l.from, l.to)
			s.locked(func() {
				s.loads--
				s.finishLoad(l, result)
			})
		})
	}
}

// nextLoad takes the first cold unit, and those behind it that begin nearby in its log.
func (s *subscription) nextLoad() load {
	first := s.cold.first
	l := load{log: first.id.log, from: first.head()}
	limit := l.from + loadLSNs
	u := first
	for range loadLSNs {
		next := u.next
		if u.id.log == l.log && l.from <= u.head() && u.head() < limit {
			end := u.spans[min(u.search(limit-1), len(u.spans)-1)]
			if end.from >= limit {
				end = u.spans[u.search(limit-1)-1]
			}
			if u.failure.attempts > 0 { // it gets only one entry
				end.to = u.head() + 1
			}
			l.to = max(l.to, min(end.to, limit))
			l.units = append(l.units, u)
			s.cold.remove(u)
			s.loading.push(u)
		}
		if u = next; u == nil || first.id.kind == kindLog {
			break
		}
	}
	return l
}

// readAgain returns the entries of [from, to), or as many as have loadBytes.
func (s *Service) readAgain(ctx context.Context, log fragment.LogID, from, to fragment.LSN) loaded {
	result := loaded{next: from}
	select {
	case s.loadSlots <- struct{}{}:
		defer func() { <-s.loadSlots }()
	case <-ctx.Done():
		result.err = ctx.Err()
		return result
	}
	ctx, cancel := context.WithTimeout(ctx, loadPatience)
	defer cancel()
	request := api.ReadRequest{Log: log, From: api.FromLSN, Value: uint64(from), To: to, Level: api.Level{AtLeast: to - 1}}
	scan, err := filter.OpenValues(ctx, s.cfg.Sources, api.FilterRequest{ReadRequest: request})
	if err != nil {
		result.err = err
		return result
	}
	defer scan.Release()
	for bytes := 0; bytes < loadBytes && result.next < to; {
		found, err := scan.Next(ctx)
		if err == io.EOF && !found.OpenTransaction {
			result.next = to
			break
		}
		if loss, lost := errors.AsType[*api.DataLossError](err); lost {
			result.next = max(result.next, loss.From)
		}
		if err != nil {
			result.err = err
			break
		}
		for i := range found.Matches {
			bytes += sizeOf(&found.Matches[i])
		}
		result.entries = append(result.entries, found.Matches...)
		result.next = found.Next
	}
	return result
}

func (s *subscription) finishLoad(l load, result loaded) {
	if errors.Is(result.err, api.ErrDeleted) {
		s.dropLog(l.log)
		return
	}
	first := l.units[0]
	for i := range result.entries {
		e := &result.entries[i]
		u := s.units[unitOf(s.config.Order, l.log, e)]
		if first.id.kind == kindGap && first.contains(e.LSN) {
			u = first
		}
		if u != nil {
			s.offer(u, e, l.from)
		}
	}
	g, isGap := gapOf(l.log, result.next, result.err)
	for _, u := range l.units {
		if u.queue != &s.loading { // an answer or an operator has moved it
			continue
		}
		if u.id.kind == kindGap && u != first { // the load has not looked for its entries
			s.schedule(u)
			continue
		}
		s.passRemoved(u, result.next)
		unread := len(u.cached) == 0 && len(u.spans) > 0
		switch {
		case unread && isGap && u.head() < g.to:
			s.stall(u, g.text, g.to)
		case unread && !isGap && result.err != nil:
			s.stall(u, "read the entry: "+result.err.Error(), 0)
		default:
			s.schedule(u)
		}
	}
}

// offer caches an entry of a load that began at an LSN, if it is the next one that its unit lacks.
func (s *subscription) offer(u *unit, e *api.Match, began fragment.LSN) {
	lacks := u.firstUncached()
	isNext := began <= lacks && lacks <= e.LSN && u.contains(e.LSN)
	// Only loads of its own look for the entries of a unit that has none cached, so no other changes its place.
	isWanted := u.queue == &s.loading || u.queue == &s.cold || len(u.cached) > 0
	if !isNext || !isWanted || u.failure.attempts > 0 && len(u.cached) > 0 {
		return
	}
	s.keep(u, e)
	u.noteKey(e)
	if len(u.cached) > 1 {
		return
	}
	s.complete(u, e.LSN) // compaction by key has removed the earlier ones
	u.spans[0].time = e.Time
	if u.failure.attempts == 0 && u.failure.text != "" || u.failure.gapTo != 0 { // it can be read again
		u.failure = failure{attempts: u.failure.attempts, expired: u.failure.expired}
		s.touchUnit(u)
	}
	if u.queue == &s.cold {
		s.schedule(u)
	}
}

// passRemoved completes the LSNs that a load has passed without an entry for the unit. They are markers, aborted
// entries, or entries that compaction by key has removed.
func (s *subscription) passRemoved(u *unit, next fragment.LSN) {
	if len(u.cached) == 0 {
		s.complete(u, min(next, u.end()))
	}
}
