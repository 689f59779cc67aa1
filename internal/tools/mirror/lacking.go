package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/topics"
)

// The copy's own cleaning may have removed records that the source has. No metadata tell which, so both sides are read.

// scanBoth is scan, and tells f whether the copy lacks the record's offset.
func (s *search) scanBoth(ctx context.Context, from, until int64, f func(r records.Record, lacking bool) error) error {
	return call(ctx, s.t.m.reads, func() error {
		log, err := s.lookUp(ctx)
		if err != nil {
			return err
		}
		reader, err := log.Reader(ctx, wpd.From(fetch.LSN(from)), wpd.Linearizable(), api.AsStored, wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}))
		if err != nil {
			return err
		}
		defer reader.Close()
		inCopy := int64(-1) // the offset that was read last
		return s.scan(ctx, from, until, func(r records.Record) error {
			for inCopy < r.Offset {
				e, err := reader.Next(ctx)
				switch {
				case errors.Is(err, io.EOF):
					inCopy = fetch.Never
				case err != nil:
					return err
				default:
					inCopy = fetch.Offset(e.LSN)
				}
			}
			from = r.Offset + 1 // for another try
			return f(r, inCopy != r.Offset)
		})
	})
}

// checkDropped is for a copy that has dropped a tombstone after the last record that both sides have. The source may
// have lost that tombstone, and then still has a value of its key.
func (s *search) checkDropped(ctx context.Context) error {
	live := make(map[uint64]int64) // by key, the offsets of the source's last values that the copy lacks
	note := func(r records.Record, lacking bool) error {
		if r.Key == nil {
			return nil
		}
		delete(live, keyHash(r))
		if !lacking || isTombstone(r) {
			return nil
		}
		if len(live) == s.keysMax {
			return errTooManyKeys
		}
		live[keyHash(r)] = r.Offset
		return nil
	}
	if err := s.scanBoth(ctx, s.from, s.overlap.to, note); err != nil || len(live) == 0 {
		return err
	}
	listed, err := s.t.m.listBounds(ctx, []source.Partition{s.id})
	if err != nil {
		return err
	}
	if err := s.scan(ctx, s.overlap.to, listed[s.id].Stable, func(r records.Record) error { return note(r, false) }); err != nil {
		return err
	}
	for _, offset := range slices.Sorted(maps.Values(live)) {
		// A cleaning during the scan may have removed the value and its successor.
		err := s.scan(ctx, offset, offset+1, func(records.Record) error {
			return fmt.Errorf("%w: the copy has deleted the key of the source's record at offset %d, and the source has not, so it was truncated and has grown again", ErrDiverged, offset)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkDroppedAfter calls checkDropped if the copy has dropped a tombstone after an offset.
func (p *partition) checkDroppedAfter(ctx context.Context, request fetch.Request, start, shared int64) error {
	s := &search{partition: p, request: request, start: start, keysMax: smallSearchKeys}
	if err := s.describeCopy(ctx); err != nil || s.dropped <= max(shared, s.from) {
		return err
	}
	err := s.checkDropped(ctx)
	if errors.Is(err, errTooManyKeys) {
		if p.t.m.searches.Acquire(ctx, 1) != nil {
			return context.Cause(ctx)
		}
		defer p.t.m.searches.Release(1)
		s.keysMax = largeSearchKeys
		err = s.checkDropped(ctx)
	}
	if errors.Is(err, errTooManyKeys) {
		p.t.warnOnce("the copy has cleaned away more than %d keys, too many to check; if the source was truncated, the copy may lack keys that the source has", largeSearchKeys)
		return nil
	}
	return err
}

// cleanedAway are the records that the source has, and that the copy's cleaning has removed.
type cleanedAway struct {
	count int64
	end   int64 // the offset after the last
}

// findCleanedAway reads the copy's cleaned part, which ends at until, on both sides.
func (p *partition) findCleanedAway(ctx context.Context, until int64) (found cleanedAway, _ error) {
	p.t.m.noteProgress()
	err := p.keepTrying(ctx, func() error {
		request, err := p.request(p.t.m.view.Load().topics[p.id.Topic])
		if err != nil {
			return err
		}
		s := &search{partition: p, request: request, start: p.progress.snapshot().start}
		if err := s.describeCopy(ctx); err != nil {
			return err
		}
		return s.scanBoth(ctx, max(s.from, found.end), until, func(r records.Record, lacking bool) error {
			if lacking {
				found = cleanedAway{found.count + 1, r.Offset + 1}
			}
			return nil
		})
	})
	return found, err
}

// keepsEveryValue reports whether neither the source nor an override asks for compaction.
func (t *topic) keepsEveryValue() bool {
	overridden := strings.Contains(t.overrides()[topics.CleanupPolicy], topics.Compact)
	return !overridden && !t.m.view.Load().topics[t.name].settings.MayCompact()
}

func isCleaned(p *logv1.Partition) bool { return p.GetCleaning().GetToLsn() > p.GetFirstLsn() }

// warnOfCleaned is for a follower, which must not fall behind for the sake of findCleanedAway.
func (t *topic) warnOfCleaned(ctx context.Context, a *attachment) error {
	if !t.m.cfg.Follow || a.isNew() || !t.keepsEveryValue() {
		return nil
	}
	return call(ctx, t.m.calls, func() error {
		_, partitions, err := t.m.cfg.Admin.Topic(ctx, a.name)
		if slices.ContainsFunc(partitions, isCleaned) {
			t.warnOnce("the copy was compacted for a while, and may lack records that the source still has; wpd mirror promote --dry-run tells")
		}
		return err
	})
}
