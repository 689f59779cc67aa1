package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/records"
)

// searchBytesMax bounds the slices that one stream reads, so that a long search lets others have their turn.
const searchBytesMax = 64 << 20

// TimeIndex looks up the slices of logs.
type TimeIndex interface {
	// RowsByRecordTime is that of wal.Service.
	RowsByRecordTime(ctx context.Context, log fragment.LogID, from, to fragment.LSN, millis int64) (next fragment.LSN, _ []fragment.Row, _ error)
}

// timeSearcher finds the records of a log by their Kafka timestamps, which may be in any order. Safe for concurrent use.
//
// Indexes bound the timestamps of cuts and of slices, and a search reads only the slices whose bound
// is high enough. Slices from before feature level 5 have no bound, so a search reads them all. It
// remembers their bounds in memory, and a search that has timed out goes on where it stopped.
//
// A search counts against the read quota of the context's caller.
type timeSearcher struct {
	logs  logservice.Logs
	index TimeIndex
	reads slots // one for each open stream

	learned learnedBounds
}

// timedRecord is the result of a search. LSN 0 means that there is none.
type timedRecord struct {
	LSN    fragment.LSN
	Millis int64
}

// timeSpan is the entries [from, to) of a log.
type timeSpan struct {
	from, to fragment.LSN
	bound    fragment.TimeBound
	trimmed  bool // the bound also counts entries before from
}

// timeSearch is the state of one call.
type timeSearch struct {
	*timeSearcher
	log     fragment.LogID
	tail    fragment.LSN
	largest bool  // go on after a hit, and look for a larger timestamp
	millis  int64 // the smallest timestamp that is still of interest
	found   timedRecord
	done    bool
}

func (x *timeSearcher) begin(ctx context.Context, log fragment.LogID) (*timeSearch, error) {
	tail, _, err := x.logs.Tail(ctx, log, api.Level{Linearizable: true})
	return &timeSearch{timeSearcher: x, log: log, tail: tail}, err
}

// First returns the first record with a timestamp of at least millis. If entries before it are lost
// that were appended at that time or later, it returns the first of those, so that a fetch reports them.
func (x *timeSearcher) First(ctx context.Context, log fragment.LogID, millis int64) (timedRecord, error) {
	s, err := x.begin(ctx, log)
	if err != nil {
		return timedRecord{}, err
	}
	s.millis = millis
	err = s.eachSpan(ctx, s.read)
	if lost, ok := errors.AsType[*api.DataLossError](err); ok {
		return timedRecord{lost.From, millis}, nil
	}
	return s.found, err
}

// Largest returns the first record with the largest timestamp. A negative timestamp counts as none.
// Errors: *api.DataLossError if a lost record may have it.
func (x *timeSearcher) Largest(ctx context.Context, log fragment.LogID) (timedRecord, error) {
	s, err := x.begin(ctx, log)
	if err != nil || s.tail <= 1 {
		return timedRecord{}, err
	}
	s.largest = true
	// Two guesses keep the search from reading every slice whose timestamps exceed those before it:
	// the last record, and the slice with the highest bound.
	highest := timeSpan{from: s.tail - 1, to: s.tail}
	if err := s.guess(ctx, highest); err != nil {
		return timedRecord{}, err
	}
	err = s.eachSpan(ctx, func(_ context.Context, next timeSpan) error {
		if next.bound != 0 && !next.trimmed {
			highest, s.millis = next, next.bound.Millis()+1
		}
		return nil
	})
	if err == nil {
		s.millis = s.found.Millis
		err = s.guess(ctx, highest)
	}
	if err == nil {
		err = s.eachSpan(ctx, s.read)
	}
	return s.found, err
}

// guess reads a span, and leaves its largest timestamp of interest, because an earlier record may have it too.
func (s *timeSearch) guess(ctx context.Context, in timeSpan) error {
	err := s.read(ctx, in)
	s.millis, s.done = s.found.Millis, false
	return err
}

// eachSpan calls f, in order, with the parts of the log that may have a timestamp of interest.
func (s *timeSearch) eachSpan(ctx context.Context, f func(context.Context, timeSpan) error) error {
	for lsn := fragment.LSN(1); lsn < s.tail && !s.done; {
		next, rows, err := s.index.RowsByRecordTime(ctx, s.log, lsn, s.tail, s.millis)
		if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
			lsn = trimmed.First
			continue
		} else if err != nil {
			return err
		}
		lsn = next
		if len(rows) == 0 { // the rest is only in journals
			return s.eachPart(ctx, timeSpan{from: lsn, to: s.tail}, f)
		}
		for len(rows) > 0 && lsn < s.tail && !s.done {
			n := 1
			for bytes := rows[0].Length; n < len(rows) && bytes < searchBytesMax && rows[0].RecordTime == 0 && rows[n].RecordTime == 0; n++ {
				bytes += rows[n].Length
			}
			in := timeSpan{from: lsn, to: min(rows[n-1].End(), s.tail), bound: rows[0].RecordTime, trimmed: rows[0].First < lsn}
			if rows[0].First > lsn { // no row has these LSNs, so a read must say what became of them
				in, n = timeSpan{from: lsn, to: min(rows[0].First, s.tail)}, 0
			}
			if err := s.eachPart(ctx, in, f); err != nil {
				return err
			}
			lsn, rows = in.to, rows[n:]
		}
	}
	return nil
}

// eachPart is eachSpan within a span. Where that has no bound, it uses those of earlier searches.
func (s *timeSearch) eachPart(ctx context.Context, in timeSpan, f func(context.Context, timeSpan) error) error {
	for in.from < in.to && !s.done {
		part := in
		if in.bound == 0 {
			part = s.learned.next(s.log, in.from, in.to)
		}
		if part.bound.Millis() >= s.millis {
			if err := f(ctx, part); err != nil {
				return err
			}
		}
		in.from = part.to
	}
	return nil
}

// read looks at the records of a span.
func (s *timeSearch) read(ctx context.Context, in timeSpan) error {
	if err := s.reads.enter(ctx); err != nil {
		return err
	}
	defer s.reads.leave()
	for in.from < in.to && !s.done {
		err := s.stream(ctx, &in)
		if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
			in.from, err = trimmed.First, nil
		} else if lost, ok := errors.AsType[*api.DataLossError](err); ok {
			in.from, err = lost.To, s.unlessEarlier(ctx, lost)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unlessEarlier returns a loss, unless its entries were appended before the time of interest.
// Their timestamps are unknown, and one old loss must not be the answer to every search.
func (s *timeSearch) unlessEarlier(ctx context.Context, lost *api.DataLossError) error {
	at := fragment.Micros(min(s.millis, math.MaxInt64/1000) * 1000)
	stream, err := s.logs.Read(ctx, api.ReadRequest{Log: s.log, From: api.FromTime, Time: at})
	if err != nil {
		return err
	}
	defer stream.Close()
	if stream.Position() < lost.To {
		return lost
	}
	return nil
}

// stream reads a span up to the first error, and moves its start along.
func (s *timeSearch) stream(ctx context.Context, in *timeSpan) error {
	stream, err := s.logs.Read(ctx, api.ReadRequest{
		Log: s.log, From: api.FromLSN, Value: uint64(in.from), To: in.to, Level: api.Level{AtLeast: in.to - 1}, Uncommitted: true,
	})
	if err != nil {
		return err
	}
	defer stream.Close()
	for in.from < in.to {
		chunk, err := stream.Next(ctx)
		if err == io.EOF {
			return fmt.Errorf("%w: log %d ends at LSN %d at this node, and its tail is %d", api.ErrUnavailable, s.log, in.from, s.tail)
		} else if err != nil {
			return err
		}
		largest, err := s.examine(ctx, chunk)
		if err != nil || s.done {
			return err
		}
		in.from = chunk.To
		if in.bound == 0 {
			s.learned.add(s.log, chunk, fragment.BoundAt(largest))
		}
	}
	return nil
}

// examine looks for hits in a chunk. Unless the search is done then, it returns a bound of the chunk's timestamps.
func (s *timeSearch) examine(ctx context.Context, chunk api.Chunk) (largest int64, _ error) {
	var turn memlimit.LargeBatchTurn
	defer turn.Release()
	core := auth.From(ctx).ReadQuota().Core()
	defer core.Release()
	largest = math.MinInt64
	for _, b := range chunk.Batches {
		if b.Marker() {
			continue
		}
		if millis, ok := b.RecordTimeMax(); ok && millis < s.millis {
			largest = max(largest, millis)
			continue
		}
		if err := core.TakeFor(ctx, &turn, b); err != nil {
			return 0, err
		}
		err := records.Range{Batch: b, From: max(b.From(), chunk.From), To: min(b.To(), chunk.To)}.Times(func(lsn fragment.LSN, millis int64) bool {
			largest = max(largest, millis)
			if millis >= s.millis {
				s.found = timedRecord{lsn, millis}
				s.done = !s.largest || millis == math.MaxInt64
				if !s.done {
					s.millis = millis + 1
				}
			}
			return !s.done
		})
		if err != nil || s.done {
			return 0, err
		}
	}
	return largest, nil
}
