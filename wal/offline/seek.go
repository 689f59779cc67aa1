package offline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// SeekTime returns an LSN from which to read the entries of a log that were appended at t or later. All entries before
// that LSN are older than t, and some after it may be. It is between the log's First and Stable. SeekTime reads no
// entries. In a cleaned part, it skips only up to the last expired tombstone. Errors: the store's.
func (b *Bucket) SeekTime(ctx context.Context, l *Log, t time.Time) (fragment.LSN, error) {
	at := fragment.Micros(t.UnixMicro())
	for _, p := range slices.Backward(l.allPlaces()) {
		if p.end <= l.uncleaned() {
			break
		}
		lsn, err := b.seekPlace(ctx, p.place, at)
		if err != nil {
			return 0, fmt.Errorf("find a time in log %s: %w", l.Ref(), err)
		}
		if lsn == 0 {
			continue
		}
		if lsn = min(lsn, p.end, l.Stable()); lsn > l.uncleaned() {
			return lsn, nil
		}
		break
	}
	return b.seekCleaned(ctx, l, at)
}

// seekCleaned is SeekTime for a time that may lie in the cleaned part. A reader after the result needs no expired tombstone.
func (b *Bucket) seekCleaned(ctx context.Context, l *Log, at fragment.Micros) (fragment.LSN, error) {
	if l.Base == nil {
		return l.First, nil
	}
	lsn, err := b.baseOf(l).PassDropped(ctx, at)
	if checked.VerdictOf(err) == checked.Unanswered && !isStale(err) {
		return 0, fmt.Errorf("find a time in log %s: %w", l.Ref(), err)
	}
	return max(lsn, l.First), nil // the read reports a base that is damaged or replaced
}

// allPlaces returns the places that a log shares as a fork, and then its own.
func (l *Log) allPlaces() []sharedPlace {
	all := slices.Clone(l.shared)
	for i, p := range l.places {
		all = append(all, sharedPlace{p, l.Extents[i].To, l.Key})
	}
	return all
}

// seekPlace returns an LSN of a place before which all entries are older than at, or 0 if it finds no older entry.
// Times never decrease within a log.
func (b *Bucket) seekPlace(ctx context.Context, p *place, at fragment.Micros) (lsn fragment.LSN, _ error) {
	for _, s := range slices.Backward(p.spans) {
		if s.time != 0 && s.time < at {
			return s.first, nil
		}
	}
	if p.attached != nil { // it begins after the compacted cuts
		return 0, nil
	}
	for cuts := p.chain.cuts; len(cuts) > 0; {
		middle := len(cuts) / 2
		if !cuts[middle].Compacted() {
			cuts = cuts[:middle]
			continue
		}
		x, err := b.compactedIndex(ctx, cuts[middle])
		if checked.VerdictOf(err) == checked.Unanswered {
			return 0, err
		}
		if err != nil { // the read reports that, if it needs the cut
			cuts = cuts[:middle]
			continue
		}
		for _, row := range x.Find(p.log, p.attachment) {
			if !row.Lost && row.TimeMin < at {
				lsn = max(lsn, row.First)
			}
		}
		s, _ := x.State(p.log)
		if endsEarlier := s.Attachment < p.attachment || s.Attachment == p.attachment && s.Time < at; endsEarlier {
			cuts = cuts[middle+1:]
		} else {
			cuts = cuts[:middle]
		}
	}
	return lsn, nil
}
