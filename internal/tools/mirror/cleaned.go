package mirror

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/records"
)

// If the source lacks the copy's last record, it was either compacted, or truncated and then compacted. Its settings do
// not tell which, and may have changed since. Its records do:
//
//  1. The last record that the source has before the copy's end, the anchor, must be in the copy. So nothing up to there
//     was truncated.
//  2. For the key of each later record of the copy, the source must have a record beyond the copy's end. So copying
//     those leaves both sides with the same value for every key.
//  3. If the copy has dropped a tombstone after the anchor, the source must have no last value of a key that the copy lacks.

const (
	// A search begins with room for few keys, so that all partitions can search at once. A large one takes about 60 MB.
	smallSearchKeys     = 1 << 10
	largeSearchKeys     = 1 << 20
	largeSearchesAtOnce = 2

	// anchorWindow is how many offsets the first look for the anchor covers, and how many records each look keeps.
	anchorWindow = 64
	// successorRounds bounds the scans of a source that grows, and may be cleaned, while it is scanned.
	successorRounds = 4
)

var (
	errTooManyKeys = errors.New("too many keys")
	errNoAnchor    = errors.New("the copy lacks the anchor")
)

// keyedRecord is what a search keeps of a record.
type keyedRecord struct {
	fingerprint
	key       uint64 // a hash
	tombstone bool
}

func keyHash(r records.Record) uint64 { return maphash.Bytes(sumSeed, r.Key) }

func isTombstone(r records.Record) bool { return r.Key != nil && r.Value == nil }

// lastOfKey is the copy's last record of a key.
type lastOfKey struct {
	offset        int64
	tombstone     bool
	valueAtSource bool // the source has an earlier value of the key
}

// search is one try to explain the end of a copy by compaction.
type search struct {
	*partition
	request fetch.Request
	start   int64 // of the source
	keysMax int

	accepted []wpd.LostRange // of the copy

	from    int64            // both sides have the offsets from here on
	first   int64            // of the copy
	anchor  int64            // its offset; -1 if there is none
	dropped int64            // the copy's own cleaning has removed the tombstones up to this offset
	deleted map[uint64]int64 // the offsets of such tombstones that the source still has, by key

	unmatched map[uint64]lastOfKey // the keys after the anchor that are not explained yet
	keyless   bool                 // some records after the anchor have no key
	compacted bool                 // the source has replaced one of those keys
}

// explainByCompaction follows an errUnproven. It returns nil if the copy can go on from its end.
// Errors: ErrDiverged, ErrCopyLost, errMissedDeletions, and those of a fetch.
func (p *partition) explainByCompaction(ctx context.Context, request fetch.Request, start int64, check *overlapCheck) error {
	s := &search{partition: p, request: request, start: start, keysMax: smallSearchKeys}
	err := s.run(ctx)
	if errors.Is(err, errTooManyKeys) || errors.Is(err, errNoAnchor) { // a cleaning during the first try may be the cause
		if p.t.m.searches.Acquire(ctx, 1) != nil {
			return context.Cause(ctx)
		}
		s = &search{partition: p, request: request, start: start, keysMax: largeSearchKeys}
		err = s.run(ctx)
		p.t.m.searches.Release(1)
	}
	if err == nil {
		err = p.checkDroppedAfter(ctx, request, start, s.anchor)
	}
	p.sawCompaction = p.sawCompaction || s.compacted
	switch {
	case errors.Is(err, errNoAnchor) && covers(s.accepted, fetch.LSN(s.anchor), fetch.LSN(s.anchor+1)): // cleaning has dropped it
		return lacksToCompare(s.anchor, s.anchor+1)
	case errors.Is(err, errNoAnchor):
		return rewritten(check.differs)
	case errors.Is(err, errTooManyKeys):
		return p.mayKeepDeleted(ctx, fmt.Sprintf("the source lacks the copy's last records, which have more than %d keys, too many to tell compaction from a truncation", largeSearchKeys))
	case err != nil:
		return err
	case len(s.unmatched) > 0:
		return s.unexplained(ctx, check.cleaning)
	case s.keyless && !check.cleaning.enabled:
		return p.mayKeepDeleted(ctx, "the source lacks the copy's last records, some of which have no key, so it was truncated or was compacted for a while")
	case s.anchor < 0 && s.first < start: // the successors vouch for no key that the source has trimmed
		return p.warnOfNoSharedRecord(ctx)
	}
	return nil
}

func (s *search) unexplained(ctx context.Context, c cleaning) error {
	first := s.overlap.to
	for _, r := range s.unmatched {
		first = min(first, r.offset)
	}
	found := fmt.Sprintf("the source has neither the copy's record at offset %d nor a later one with its key (keys in all: %d)", first, len(s.unmatched))
	if s.absence() <= c.tombstoneAge {
		return fmt.Errorf("%w: %s, so it was truncated and has grown again", ErrDiverged, found)
	}
	return s.mayKeepDeleted(ctx, found+", so it was truncated, or their tombstones have expired")
}

func (s *search) run(ctx context.Context) error {
	if err := s.describeCopy(ctx); err != nil {
		return err
	}
	anchor, err := s.findAnchor(ctx)
	if err != nil {
		return err
	}
	s.anchor = -1
	if anchor != nil {
		s.anchor = anchor.offset
	}
	if err := s.readKeys(ctx, anchor); err != nil {
		return err
	}
	if err := s.findSuccessors(ctx); err != nil {
		return err
	}
	return s.checkTombstones(ctx)
}

func (s *search) describeCopy(ctx context.Context) error {
	info, err := s.describe(ctx)
	s.accepted = info.AcceptedLosses
	s.first = fetch.Offset(info.First)
	s.from = max(s.start, s.first)
	s.dropped = fetch.Offset(info.Cleaning.DroppedTombstone)
	return err
}

// findAnchor looks back from the copy's end in growing steps. It returns nil if the source has no such record.
func (s *search) findAnchor(ctx context.Context) (*fingerprint, error) {
	s.deleted = make(map[uint64]int64)
	span := int64(anchorWindow)
	for end := s.overlap.to; end > s.from; {
		from := max(s.from, end-span)
		last, err := s.lastRecords(ctx, from, end)
		if err != nil {
			return nil, err
		}
		for _, r := range slices.Backward(last) {
			_, deleted := s.deleted[r.key]
			switch {
			case deleted:
			case !r.tombstone || r.offset > s.dropped:
				return &r.fingerprint, nil
			case len(s.deleted) == s.keysMax:
				return nil, errTooManyKeys
			default:
				s.deleted[r.key] = r.offset
			}
		}
		if len(last) == anchorWindow {
			end, span = last[0].offset, anchorWindow
		} else {
			end, span = from, min(span, 1<<58)*16
		}
	}
	return nil, nil
}

// lastRecords returns the source's last records in [from, end), at most anchorWindow.
func (s *search) lastRecords(ctx context.Context, from, end int64) (last []keyedRecord, _ error) {
	err := s.scan(ctx, from, end, func(r records.Record) error {
		if len(last) == anchorWindow {
			last = last[1:]
		}
		last = append(last, keyedRecord{fingerprintOf(r), keyHash(r), isTombstone(r)})
		return nil
	})
	return last, err
}

// readKeys compares the anchor, which may be nil, and notes the keys of the copy's later records.
func (s *search) readKeys(ctx context.Context, anchor *fingerprint) error {
	s.unmatched = make(map[uint64]lastOfKey)
	from := s.from
	if anchor != nil {
		from = anchor.offset
	}
	anchored := anchor == nil
	err := s.readCopy(ctx, wpd.From(fetch.LSN(from)), func(r records.Record, _ time.Time) error {
		key := keyHash(r)
		deletedAt, deleted := s.deleted[key]
		switch {
		case anchor != nil && r.Offset == anchor.offset:
			anchored = *anchor == fingerprintOf(r)
		case r.Offset >= s.overlap.to || !anchored:
			return errEnough
		case r.Key == nil:
			s.keyless = true
		case deleted && r.Offset <= deletedAt:
		case len(s.unmatched)+len(s.deleted) >= s.keysMax:
			return errTooManyKeys
		default:
			s.unmatched[key] = lastOfKey{offset: r.Offset, tombstone: isTombstone(r)}
		}
		return nil
	})
	if err == nil && !anchored {
		return errNoAnchor
	}
	return err
}

// findSuccessors drops the keys that the source has beyond the copy's end.
func (s *search) findSuccessors(ctx context.Context) error {
	from := s.overlap.to
	for round := 0; round < successorRounds && len(s.unmatched) > 0; round++ {
		listed, err := s.t.m.listBounds(ctx, []source.Partition{s.id})
		if err != nil {
			return err
		}
		end := listed[s.id].Stable
		if end <= from {
			return nil
		}
		err = s.scan(ctx, from, end, func(r records.Record) error {
			if _, wanted := s.unmatched[keyHash(r)]; wanted && r.Key != nil {
				delete(s.unmatched, keyHash(r))
				s.compacted = true
			}
			if len(s.unmatched) == 0 {
				return errEnough
			}
			return nil
		})
		if err != nil {
			return err
		}
		from = end
	}
	return nil
}

// checkTombstones drops the keys that both sides have deleted. A tombstone expires without a successor, and then the
// source has no earlier value of its key either.
func (s *search) checkTombstones(ctx context.Context) error {
	if !slices.ContainsFunc(slices.Collect(maps.Values(s.unmatched)), func(r lastOfKey) bool { return r.tombstone }) {
		return nil
	}
	err := s.scan(ctx, s.start, s.overlap.to, func(r records.Record) error {
		if last, wanted := s.unmatched[keyHash(r)]; wanted && r.Key != nil {
			last.valueAtSource = !isTombstone(r)
			s.unmatched[keyHash(r)] = last
		}
		return nil
	})
	maps.DeleteFunc(s.unmatched, func(_ uint64, r lastOfKey) bool { return r.tombstone && !r.valueAtSource })
	return err
}

// scan calls f with the source's records in [from, until), until f fails or returns errEnough.
func (s *search) scan(ctx context.Context, from, until int64, f func(records.Record) error) error {
	m := s.t.m
	request := s.request
	request.From, request.Until = from, until
	inRange := func(r records.Record) error {
		if r.Offset < from || r.Offset >= until {
			return nil
		}
		return f(r)
	}
	err := m.fetcher.Consume(ctx, request, func(a fetch.Answer) error {
		if len(a.Batches) == 0 {
			return s.handleEmpty(ctx, a)
		}
		m.noteProgress()
		for _, b := range a.Batches {
			if b.Hidden || b.First >= until {
				continue
			}
			if err := m.converter.Each(b, inRange); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
